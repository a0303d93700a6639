package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func describeCatalog(r *Repository) string {
	var all []string
	for _, b := range must(r.catalog()) {
		text := b.ID[7:8] + " " + b.Verdict().State()
		if b.Detached {
			text += " detached"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

func TestVerdictsDecideTheExpiry(t *testing.T) {
	r := fillSeries(t, Access{URL: t.TempDir()}, "shop/1")
	judge := func(n, on int, reason string) {
		check(t, r.storeVerdicts(map[string]model.Verdict{idOfDay(n): {At: day(on), Reason: reason}}))
	}
	expect := func(on int, want string, segments int) {
		t.Helper()
		check(t, r.expire(model.Backup{Keep: 1}, day(on)))
		if got, wal := describeCatalog(r), must(r.List("00000001")); got != want || len(wal) != segments {
			t.Errorf("%s with %v, want %s with %d segments", got, wal, want, segments)
		}
	}

	judge(1, 4, "")
	judge(3, 4, "a table is missing")
	judge(3, 3, "") // is outdated
	expect(5, "1 proven, 2 unproven, 3 bad", 3)

	judge(3, 6, "")
	r.restores = []model.Hold{{Backup: idOfDay(2), WAL: true}}
	expect(7, "2 unproven, 3 proven", 2)
	r.restores = nil
	expect(7, "3 proven", 1)
	if left := must(r.List(verdictDir)); len(left) != 1 {
		t.Errorf("the verdicts are %v", left)
	}
}

func TestLastProvenBackupOutlivesItsWAL(t *testing.T) {
	r := fillSeries(t, Access{URL: t.TempDir()}, "shop/1")
	check(t, r.storeVerdicts(map[string]model.Verdict{idOfDay(1): {At: day(1)}}))
	for _, step := range []struct {
		schedule string
		on       int
		want     string
	}{
		{"", 4, "1 proven, 3 unproven"},
		{"0 5 * * 0", 20, "1 proven, 3 unproven"},
		{"", 20, "1 proven detached, 3 unproven"},
		{"", 30, "1 proven detached, 3 unproven"},
	} {
		check(t, r.expire(model.Backup{Keep: 1, VerifySchedule: step.schedule}, day(step.on)))
		if got := describeCatalog(r); got != step.want {
			t.Errorf("%+v: %s", step, got)
		}
	}

	check(t, r.storeVerdicts(map[string]model.Verdict{idOfDay(3): {At: day(30)}}))
	check(t, r.expire(model.Backup{Keep: 1}, day(30)))
	if got := describeCatalog(r); got != "3 proven" {
		t.Errorf("after a later proof: %s", got)
	}
}

func TestBadBackupsDoNotPileUp(t *testing.T) {
	all := []model.BaseBackup{{ID: "good"}}
	for n := range 4 {
		all = append(all, model.BaseBackup{ID: fmt.Sprint(n), Checked: model.Verdict{At: day(1), Reason: "x"}})
	}
	passed, _ := Retention{Policy: model.Backup{Keep: 2}, Now: day(2)}.Apply(all)
	if !slices.Equal(passed, []string{"0", "1"}) {
		t.Errorf("%v expire", passed)
	}
}

func TestOnlyItsOwnFaultMakesABackupBad(t *testing.T) {
	s := newStore(t, Access{URL: t.TempDir()}, 100)
	b := s.backUp()
	pack := packID{b.ID, 0}.name()
	amcheck := func(text string) error { return wrongDataError{errors.New("pg_amcheck: exit status 2: " + text)} }
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for failure, want := range map[error]bool{
		damaged(pack, "a block does not match its hash"):                         true,
		amcheck(`heap table "a.b.c", block 1, offset 2: [xmin 9] precedes`):      true,
		errors.New("recovery failed: WAL contains references to invalid pages"):  true,
		damaged("backup "+b.ID, "a table has no file"):                           true,
		damaged("packs-1/000000", "another backup has it"):                       false,
		damaged("00000001/000000010000000000000001", "WAL is not the backup's"):  false,
		amcheck("ERROR: out of memory"):                                          false,
		amcheck(`ERROR: could not access file "$libdir/postgis": No such file`):  false,
		errors.New("recovery failed: could not extend file: No space left"):      false,
		errors.New("recovery failed: recovery needs 0001: connection refused"):   false,
		errors.New("recovery failed:  (signal: killed)"):                         false,
		fmt.Errorf("open the tablespace's directory: %w", fs.ErrNotExist):        false,
		impossible(errors.New("the mask has failed, so the copy stays closed")):  false,
		model.Errorf(model.CodeUnavailable, "not enough disk space to restore"):  false,
		model.Errorf(model.CodeRefused, "%s %s", indexName(b.ID, 0), otherKey):   false,
		errors.New(Finding{Backup: b.ID, Verdict: nextVerdict(b, "x")}.String()): false,
	} {
		j := &restorer{chosen: b, repositories: repositories{repository: s.open()}}
		if _, isBad := j.blame(canceled, failure); isBad {
			t.Errorf("%v: a canceled job has a verdict", failure)
		}
		if f, isBad := j.blame(t.Context(), failure); isBad {
			j.findings = []Finding{f}
		}
		got := Findings(model.Message(j.withFindings(failure)))
		if (len(got) == 1) != want || !slices.Equal(got, j.findings) {
			t.Errorf("%v: found %v, and reported %v", failure, j.findings, got)
		}
	}
}

func TestRestoreTurnsToAnEarlierBackup(t *testing.T) {
	for want, spoil := range map[string]func(string) error{
		Damaged:       func(pack string) error { return os.Truncate(pack, 10) },
		" is missing": os.Remove,
	} {
		s := newStore(t, Access{URL: t.TempDir()}, 100_000)
		check(t, s.open().write(sampleSegment, nil))
		first := s.backUp()
		s.write(0, 0, 100)
		second := s.backUp()
		pack := packID{second.ID, 0}.name()
		check(t, spoil(s.access.URL+"/shop/blocks/"+pack))

		j := &restorer{dir: t.TempDir(), report: func(Progress) {}, repositories: repositories{repository: s.open()}}
		check(t, j.withFallback(t.Context(), func() error {
			b, _, err := j.choose(nil)
			if err == nil {
				_, err = j.extract(t.Context(), b, j.dir, false)
			}
			return err
		}))
		if j.chosen.ID != first.ID || len(j.findings) != 1 || !strings.HasPrefix(j.findings[0].Reason, pack+want) {
			t.Errorf("restored %s after finding %v", j.chosen.ID, j.findings)
		}
	}
}

func FuzzFindings(f *testing.F) {
	f.Add("backup 1 was found bad at 2026-12-01T00:00:00.5Z in packs-1/000000 [it is damaged]; backup 2 was found bad at")
	f.Fuzz(func(t *testing.T, text string) {
		for _, found := range Findings(text) {
			if !found.Bad() || strings.Count(found.File, "/") > 1 || strings.HasPrefix(found.File, ".") {
				t.Errorf("%q has %+v", text, found)
			}
		}
		if forged := Findings(unbracket(text)); forged != nil {
			t.Errorf("%q passes for %v", text, forged)
		}
	})
}
