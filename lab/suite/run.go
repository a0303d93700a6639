package suite

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

// Options describes a run.
type Options struct {
	Root    string // the directory of the module
	Results string // the directory of the results
	Scope   Scope
	Areas   []string       // if not empty, only their tests count
	Match   *regexp.Regexp // if not nil, only tests count whose ID.String it matches

	// Only is the outcome so far of the tests to run. It applies to ScopeAll; the other scopes run all their tests.
	Only Outcome
	// Since is a commit. Its results and those of later commits count as well as those of the current revision. If it is
	// empty and Only is not Missing, the results of all ancestors count.
	Since string
	Until time.Time // no test starts afterwards; zero means no limit
	// Labs is how many tests of the lab may run at once. Zero means one.
	Labs int

	Gotestsum string // the program that shows the progress; if empty, only the stages are shown
	Out       io.Writer
}

// Suite is a selection of tests with their results so far.
type Suite struct {
	Options
	revision string
	catalog  []Test // of the scope
	selected []Test

	mu      sync.Mutex // guards history and Out while batches overlap
	history history
}

// Open lists the tests and reads their results. It fails if the options select no test.
func Open(options Options) (*Suite, error) {
	s := &Suite{Options: options, history: history{}}
	all, err := Catalog(s.Root, "./...")
	if err != nil {
		return nil, err
	}
	s.catalog = groupBy(all, s.Scope.includes)[true]
	s.selected = groupBy(s.catalog, s.selects)[true]
	if len(s.selected) == 0 {
		return nil, errors.New("no test is selected")
	}

	s.revision, err = currentRevision(s.Root)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(s.Results, 0o755); err != nil {
		return nil, err
	}
	if s.Scope == ScopeAll {
		s.history, err = s.earlierResults()
	}
	return s, err
}

func (s *Suite) selects(test Test) bool {
	if len(s.Areas) > 0 && !slices.Contains(s.Areas, test.Area) {
		return false
	}
	return s.Match == nil || s.Match.MatchString(test.String())
}

func (s *Suite) earlierResults() (history, error) {
	if s.revision == unversioned {
		return nil, errors.New("make test-all keeps results by commit, and needs a git repository")
	}
	if s.Since == "" && s.Only == Missing {
		return readHistory(s.Results, s.Scope, func(revision string) bool { return revision == s.revision })
	}

	counts, err := revisionsSince(s.Root, s.Since)
	if err != nil {
		return nil, err
	}
	all, err := readHistory(s.Results, s.Scope, counts)
	return all.seenFrom(s.revision), err
}

func (s *Suite) outcomeOf(test Test) Outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	outcome, _ := s.history.verdict(test.ID)
	return outcome
}

func (s *Suite) timeIsUp() bool { return !s.Until.IsZero() && time.Now().Unix() >= s.Until.Unix() }

// Run runs the tests, and saves each result at once. Tests that the time limit or the end of ctx cut off keep the
// outcome that they had. A failed test is no error; see Report. In ScopeAll, Run fails if the sources change, because
// further results would not be those of the revision.
func (s *Suite) Run(ctx context.Context) error {
	wanted := slices.Clone(s.selected)
	if s.Scope == ScopeAll {
		wanted = groupBy(s.selected, s.outcomeOf)[s.Only]
	}
	if err := s.Scope.sortSlowPackagesFirst(wanted); err != nil {
		return err
	}

	var overlapping []batch
	for _, b := range s.Scope.plan(s.catalog, wanted, !s.Until.IsZero()) {
		if b.mayOverlap() {
			overlapping = append(overlapping, b)
		} else if err := s.runInTime(ctx, b, len(wanted)); err != nil {
			return err
		}
	}

	var labs errgroup.Group
	labs.SetLimit(max(s.Labs, 1))
	for _, b := range overlapping {
		labs.Go(func() error { return s.runInTime(ctx, b, len(wanted)) })
	}
	if err := labs.Wait(); err != nil {
		return err
	}
	return s.checkRevision()
}

// runInTime runs a batch unless the run is over. total is the number of tests in the run.
func (s *Suite) runInTime(ctx context.Context, b batch, total int) error {
	if over := ctx.Err() != nil || s.timeIsUp(); over {
		return nil
	}
	if err := s.checkRevision(); err != nil {
		return err
	}

	start := time.Now()
	s.announce("%s: %d of %d tests", b.title(), len(b.tests), total)
	err := s.runBatch(ctx, b)
	if err := errors.Join(err, removeLab(ctx, b)); err != nil {
		return err
	}
	s.announce("%s took %s", b.title(), time.Since(start).Round(time.Second))
	return nil
}

func (s *Suite) announce(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.Out, "==> "+format+"\n", args...)
}

func (s *Suite) checkRevision() error {
	if s.Scope != ScopeAll {
		return nil
	}
	revision, err := currentRevision(s.Root)
	if err == nil && revision != s.revision {
		return fmt.Errorf("the sources have changed from %s to %s; edit them in another work tree", s.revision, revision)
	}
	return err
}

func (s *Suite) runBatch(ctx context.Context, b batch) error {
	progress, endProgress, err := s.startProgress(b.stage)
	if err != nil {
		return err
	}
	defer endProgress()

	command := s.goTest(ctx, b)
	events, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}

	logs := time.Now().UTC().Format("20060102T150405.000")
	recorder := newRecorder(b.tests, s.timeIsUp, func(result Result, output string) error {
		if ctx.Err() != nil { // an interrupt makes tests fail
			return nil
		}
		return s.save(result, logs, output)
	})
	recordErr := readEvents(events, progress, recorder)

	err = command.Wait()
	explained := ctx.Err() != nil || len(groupBy(b.tests, s.outcomeOf)[Failed]) > 0
	if err != nil && !explained {
		return errors.Join(recordErr, fmt.Errorf("go test: %w", err))
	}
	return recordErr
}

// removeLab removes the hosts of a lab test, which cannot do so itself after an interrupt or a timeout.
func removeLab(ctx context.Context, b batch) error {
	if b.stage != stageLab || os.Getenv("PGCTL_LAB_KEEP") != "" {
		return nil
	}
	return hosts.Remove(ctx, labNameFor(b.tests[0].Name))
}

func (s *Suite) goTest(ctx context.Context, b batch) *exec.Cmd {
	args, env := b.command()
	if s.Scope == ScopeArea || s.Scope == ScopeAll {
		env = append(env, testscope.ThoroughEnv+"=1")
	}
	if !s.Until.IsZero() {
		env = append(env, fmt.Sprint(harness.UntilEnv, "=", s.Until.Unix()))
	}

	command := exec.CommandContext(ctx, goProgram(), args...)
	command.Dir = s.Root
	command.Env = append(os.Environ(), env...)
	command.Stderr = os.Stderr

	// The go command passes no signal on, and the tests need one to remove their hosts.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGINT) }
	return command
}

// readEvents reads to the end even after an error, so that no test blocks on its output.
func readEvents(events io.Reader, progress io.Writer, recorder *recorder) error {
	var failure error
	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return failure
		}
		_, _ = progress.Write(line) // an interrupt ends gotestsum first

		var e event
		if failure == nil && json.Unmarshal(line, &e) == nil {
			failure = recorder.handle(e)
		}
	}
}

// startProgress starts gotestsum, which shows the events that it gets, and the output of failed tests.
func (s *Suite) startProgress(stage stage) (events io.Writer, end func(), err error) {
	if s.Gotestsum == "" {
		return io.Discard, func() {}, nil
	}

	format := []string{"--format=pkgname", "--hide-summary=skipped"}
	if stage == stageEndToEnd || stage == stageScenarios || stage == stageLab {
		format = []string{"--format=testname", "--hide-summary=all"}
	}
	command := exec.Command(s.Gotestsum, append(format, "--raw-command", "--", "cat")...)
	command.Stdout = s.Out
	input, err := command.StdinPipe()
	if err != nil {
		return nil, nil, err
	}

	end = func() {
		_ = input.Close()
		_ = command.Wait() // the recorder judges the tests
	}
	return input, end, command.Start()
}

// save completes a result and stores it. The output goes below a directory with the name logs.
func (s *Suite) save(result Result, logs, output string) error {
	dir := filepath.Join(s.revision, string(s.Scope))
	result.Revision = s.revision
	result.Ended = time.Now()
	result.Load = loadAverage()
	result.Log = filepath.Join(dir, logs, result.Package, url.PathEscape(result.Name)+".log")

	s.mu.Lock()
	defer s.mu.Unlock()
	s.history.add(result)

	log := filepath.Join(s.Results, result.Log)
	if err := os.MkdirAll(filepath.Dir(log), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(log, []byte(output), 0o644); err != nil {
		return err
	}
	return scenario.Append(filepath.Join(s.Results, dir, resultsFile), result)
}

// loadAverage returns the first field of proc_loadavg(5), or 0 if it is unknown.
func loadAverage() float64 {
	var load float64
	text, _ := os.ReadFile("/proc/loadavg")
	_, _ = fmt.Sscan(string(text), &load)
	return load
}
