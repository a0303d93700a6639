package suite

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/scenario"
)

// sampleTests note in $TRACE that they ran. TestB does what $BEHAVIOR says.
const sampleTests = `package sample

import (
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	m.Run()
	if os.Getenv("BEHAVIOR") == "fail at the end" {
		os.Exit(1)
	}
}

func trace(t *testing.T) {
	old, _ := os.ReadFile(os.Getenv("TRACE"))
	os.WriteFile(os.Getenv("TRACE"), append(old, t.Name()[4]), 0o644)
}

func TestA(t *testing.T) { trace(t) }

func TestB(t *testing.T) {
	trace(t)
	switch os.Getenv("BEHAVIOR") {
	case "fail":
		t.Error("a row is lost")
	case "skip":
		t.Skip("needs root")
	case "exit":
		os.Exit(3)
	case "hang":
		time.Sleep(time.Hour)
	}
}

func TestC(t *testing.T) { trace(t) }
`

// sample is a module in a git repository.
type sample struct {
	*testing.T
	options Options
	trace   string
	report  strings.Builder
}

func newSample(t *testing.T) *sample {
	s := &sample{T: t, trace: filepath.Join(t.TempDir(), "trace")}
	s.options = Options{Root: t.TempDir(), Results: t.TempDir(), Scope: ScopeAll, Only: Missing, Out: &s.report}
	t.Setenv("TRACE", s.trace)

	s.git("init")
	s.write("go.mod", "module github.com/pgctl/pgctl\n")
	s.write(areasFile, "[sample] everything\npackages: .\n")
	s.write("sample/sample_test.go", sampleTests)
	s.commit()
	return s
}

func (s *sample) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *sample) git(args ...string) {
	_, err := output(s.options.Root, "git", args...)
	s.must(err)
}

func (s *sample) commit() {
	s.git("add", ".")
	s.git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--no-gpg-sign", "--allow-empty", "-m.")
}

func (s *sample) write(name, text string) {
	path := filepath.Join(s.options.Root, name)
	s.must(os.MkdirAll(filepath.Dir(path), 0o755))
	s.must(os.WriteFile(path, []byte(text), 0o644))
}

func (s *sample) open() *Suite {
	tests, err := Open(s.options)
	s.must(err)
	return tests
}

// run checks which tests run, and what a later process then reads as their outcomes.
func (s *sample) run(ctx context.Context, behavior, wantRun string, want ...Outcome) {
	s.Helper()
	s.Setenv("BEHAVIOR", behavior)
	s.must(os.WriteFile(s.trace, nil, 0o644))
	s.must(s.open().Run(ctx))

	if ran, _ := os.ReadFile(s.trace); string(ran) != wantRun {
		s.Errorf("the tests %q ran, want %q", ran, wantRun)
	}

	tests := s.open()
	var got []Outcome
	for _, test := range tests.selected {
		got = append(got, tests.outcomeOf(test))
	}
	s.report.Reset()
	wantGreen := !slices.ContainsFunc(want, func(o Outcome) bool { return o != Passed && o != Skipped })
	if green := tests.Report(false); green != wantGreen || !slices.Equal(got, want) {
		s.Errorf("outcomes %v (green: %t), want %v\n%s", got, green, want, &s.report)
	}
}

func (s *sample) wantReported(text string) {
	s.Helper()
	if !strings.Contains(s.report.String(), text) {
		s.Errorf("the report lacks %q:\n%s", text, &s.report)
	}
}

func TestPassAfterFailureIsFlakyUntilAFix(t *testing.T) {
	s := newSample(t)
	s.run(t.Context(), "fail", "ABC", Passed, Failed, Passed)
	s.run(t.Context(), "", "", Passed, Failed, Passed)

	s.options.Only = Failed
	s.run(t.Context(), "skip", "B", Passed, Failed, Passed)
	s.run(t.Context(), "", "B", Passed, Flaky, Passed)
	s.wantReported("a row is lost")
	s.wantReported("repeat: make test-all ONLY=flaky RUN='^sample TestB$'")

	s.commit()
	s.options.Only = Flaky
	s.run(t.Context(), "", "B", Passed, Passed, Passed)
	s.wantReported(": 1 of 3")
}

func TestResultsBelongToTheirRevision(t *testing.T) {
	s := newSample(t)
	s.run(t.Context(), "skip", "ABC", Passed, Skipped, Passed)
	s.wantReported("needs root")

	s.options.Until = time.Now()
	s.write("new", "uncommitted")
	s.run(t.Context(), "", "", Missing, Missing, Missing)
	s.wantReported("missing: sample TestC")

	s.commit()
	s.options.Since = "HEAD"
	s.run(t.Context(), "", "", Missing, Missing, Missing)
	s.options.Since = "HEAD~"
	s.run(t.Context(), "", "", Passed, Skipped, Passed)
}

func TestDiscardedFixHidesNoFailure(t *testing.T) {
	s := newSample(t)
	s.run(t.Context(), "fail", "ABC", Passed, Failed, Passed)

	s.options.Only = Failed
	s.write("fix", "uncommitted")
	s.run(t.Context(), "", "B", Passed, Passed, Passed)

	s.git("clean", "--force")
	s.commit()
	s.run(t.Context(), "fail", "B", Passed, Failed, Passed)
}

func TestRunStopsIfTheSourcesChange(t *testing.T) {
	s := newSample(t)
	tests := s.open()
	s.write("sample/sample_test.go", sampleTests+"// edited\n")
	if err := tests.Run(t.Context()); err == nil || len(tests.history) > 0 {
		t.Errorf("error %v, results %v", err, tests.history)
	}
}

func TestResumesAfterAnInterrupt(t *testing.T) {
	s := newSample(t)
	ctx, interrupt := context.WithTimeout(t.Context(), 5*time.Minute)
	go func() {
		for ctx.Err() == nil {
			ran, _ := os.ReadFile(s.trace)
			saved, _ := readHistory(s.options.Results, ScopeAll, func(string) bool { return true })
			if string(ran) == "AB" && len(saved) > 0 {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		interrupt()
	}()

	s.run(ctx, "hang", "AB", Passed, Missing, Missing)
	s.run(t.Context(), "", "BC", Passed, Passed, Passed)
}

func TestFailureOfAPackageIsKept(t *testing.T) {
	s := newSample(t)
	s.run(t.Context(), "exit", "AB", Passed, Failed, Missing)
	s.run(t.Context(), "fail at the end", "C", Passed, Failed, Failed)

	s.write("sample/broken.go", "package sample\n\nvar _ = nothing\n")
	s.run(t.Context(), "", "", Failed, Failed, Failed)
	s.wantReported("undefined: nothing")
}

// meetingTests pass only if they run at the same time, in labs of different names.
const meetingTests = `package scenario

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func meet(t *testing.T) {
	prefix := os.Getenv("TRACE") + "-"
	os.WriteFile(prefix+os.Getenv("PGCTL_LAB_NAME"), nil, 0o644)
	for i := 0; i < 3000; i++ {
		if labs, _ := filepath.Glob(prefix + "*"); len(labs) == 2 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Error("no other lab has started")
}

func TestOne(t *testing.T) { meet(t) }

func TestOther(t *testing.T) { meet(t) }
`

func TestLabsOverlap(t *testing.T) {
	s := newSample(t)
	s.write(labPackage+"/meeting_test.go", meetingTests)
	s.options.Labs = 2
	s.run(t.Context(), "", "ABC", Passed, Passed, Passed, Passed, Passed)
}

func TestRecorder(t *testing.T) {
	const name = "TestDocs/undo"
	for title, c := range map[string]struct {
		events   []event
		timeIsUp bool
		want     Outcome
	}{
		"failure after the end": {
			events: []event{{Action: "pass", Test: name}, {Action: "fail", Test: name + "/daemons"}},
			want:   Failed,
		},
		"parent skipped":         {events: []event{{Action: "skip", Test: "TestDocs"}}, want: Skipped},
		"passed after the limit": {events: []event{{Action: "pass", Test: name}}, timeIsUp: true, want: Passed},
		"skipped by the limit":   {events: []event{{Action: "skip", Test: name}}, timeIsUp: true, want: Missing},
		"cut short by the limit": {
			events:   []event{{Action: "skip", Test: name + "/2"}, {Action: "pass", Test: name}},
			timeIsUp: true,
			want:     Missing,
		},
	} {
		id := ID{Name: name}
		results := history{}
		r := newRecorder([]Test{{ID: id}}, func() bool { return c.timeIsUp }, func(result Result, _ string) error {
			results.add(result)
			return nil
		})
		for _, e := range c.events {
			if err := r.handle(e); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := results.verdict(id); got != c.want {
			t.Errorf("%s: %s, want %s", title, got, c.want)
		}
	}
}

func TestEveryTestOfThisModuleIsPlannedOnce(t *testing.T) {
	catalog, err := Catalog("../..", "./...")
	if err != nil {
		t.Fatal(err)
	}

	planned := map[ID]int{}
	for _, b := range ScopeAll.plan(catalog, catalog, true) {
		for _, test := range b.tests {
			planned[test.ID]++
		}
		if b.stage == stageScenarios && len(b.tests) != len(scenario.All()) {
			t.Errorf("%d of %d scenarios are planned", len(b.tests), len(scenario.All()))
		}
	}

	want := []ID{{"lab/suite", t.Name()}}
	for _, page := range mainPages {
		want = append(want, ID{e2ePackage, docsTest + "/" + page})
	}
	for _, test := range catalog {
		want = append(want, test.ID)
	}
	for _, id := range want {
		if planned[id] != 1 {
			t.Errorf("%s is planned %d times", id, planned[id])
		}
	}
}

func TestAreasNameExistingDirectories(t *testing.T) {
	areas, err := ReadAreas("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, area := range areas {
		for _, dir := range area.Packages {
			if _, err := os.Stat(filepath.Join("../..", dir)); err != nil {
				t.Errorf("area %s: %v", area.Name, err)
			}
		}
	}
}
