package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// sample is a private copy of a recorded repository. Its second backup has one block of base/1/16384 in a pack of its
// own, and shares the other blocks with the first.
type sample struct {
	repository.Pair
	access        repository.Access
	dir           string // of the series
	first, second repository.Record
}

func newSample(t *testing.T) sample {
	const recorded = "../repository/testdata/formats/0.1.0/"
	access := repository.Access{URL: t.TempDir(), Identities: string(must(os.ReadFile(recorded + "test.key")))}
	check(t, os.CopyFS(access.URL, os.DirFS(recorded+"repository")))

	r := must(repository.Open(access, "shop/blocks"))
	all := must(r.Records())
	return sample{
		Pair:   repository.Pair{Repository: r},
		access: access,
		dir:    access.URL + "/shop/blocks/",
		first:  all[0],
		second: all[1],
	}
}

func packOf(b repository.Record) string { return model.PackPrefix + b.ID + "/000000" }

func TestOnlyItsOwnFaultMakesABackupBad(t *testing.T) {
	s := newSample(t)
	b := s.first
	pack := packOf(b)
	amcheck := func(text string) error { return wrongDataError{errors.New("pg_amcheck: exit status 2: " + text)} }
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for failure, want := range map[error]bool{
		archive.Damaged(pack, "a block does not match its hash"):                            true,
		amcheck(`heap table "a.b.c", block 1, offset 2: [xmin 9] precedes`):                 true,
		errors.New("recovery failed: WAL contains references to invalid pages"):             true,
		damagedBackup(b.ID, "a table has no file"):                                          true,
		archive.Damaged("packs-1/000000", "another backup has it"):                          false,
		archive.Damaged("00000001/000000010000000000000001", "WAL is not the backup's"):     false,
		amcheck("ERROR: out of memory"):                                                     false,
		amcheck(`ERROR: could not access file "$libdir/postgis": No such file`):             false,
		errors.New("recovery failed: could not extend file: No space left"):                 false,
		errors.New("recovery failed: recovery needs 0001: connection refused"):              false,
		errors.New("recovery failed:  (signal: killed)"):                                    false,
		fmt.Errorf("open the tablespace's directory: %w", fs.ErrNotExist):                   false,
		model.PermanentFailure(errors.New("the mask has failed, so the copy stays closed")): false,
		model.Errorf(model.CodeUnavailable, "not enough disk space to restore"):             false,
		model.Errorf(model.CodeRefused, "%s is encrypted with another key", pack):           false,
		errors.New(archive.Damaged(pack, "as a user's trigger says").Error()):               false,
	} {
		j := &restorer{}
		a := &attempt{chooser: chooser{from: source{Pair: s.Pair}, chosen: b}}
		if _, isBad := j.blame(canceled, a, failure); isBad {
			t.Errorf("%v: a canceled job has a verdict", failure)
		}
		if f, isBad := j.blame(t.Context(), a, failure); isBad {
			j.findings = badBackups{f}
		}
		got := j.findings.result(failure).BadBackups
		if (len(got) == 1) != want || !slices.Equal(got, j.findings) {
			t.Errorf("%v: found %v, and reported %v", failure, j.findings, got)
		}
	}
}

func TestRestoreTurnsToAnEarlierBackup(t *testing.T) {
	for want, spoil := range map[string]func(string) error{
		" is damaged": func(pack string) error { return os.Truncate(pack, 10) },
		" is missing": os.Remove,
	} {
		s := newSample(t)
		pack := packOf(s.second)
		check(t, spoil(s.dir+pack))

		j := &restorer{workspace: workspace{dir: t.TempDir(), report: func(datacopy.Progress) {}}}
		var chosen repository.Record
		last := j.withFallback(t.Context(), source{Pair: s.Pair}, func(a *attempt) (err error) {
			chosen, _, err = a.chooser.choose(nil)
			if err == nil {
				_, err = a.extract(t.Context(), chosen, extractOptions{dataDir: a.dir})
			}
			return err
		})
		check(t, last.err)
		if chosen.ID != s.first.ID || len(j.findings) != 1 || !strings.HasPrefix(j.findings[0].Reason, pack+want) {
			t.Errorf("restored %s after finding %v", chosen.ID, j.findings)
		}
	}
}

// blanked is an error without its text.
type blanked struct{ error }

func (blanked) Error() string { return "" }

func (b blanked) Unwrap() error { return b.error }

func TestFindingsNeedNoText(t *testing.T) {
	s := newSample(t)
	pack := packOf(s.first)
	const segment = "00000001/000000010000000000000001"
	inBoth := errors.Join(archive.Damaged(segment, ""), archive.Damaged("packs-1/000000", ""))

	for _, c := range []struct {
		failure error
		bad     int
		files   []string
	}{
		{archive.Damaged(pack, ""), 1, []string{pack}},
		{repository.LostBlocksError{Pack: pack}, 1, []string{pack}},
		{damagedBackup(s.first.ID, ""), 1, nil},
		{inBoth, 0, []string{segment, "packs-1/000000"}},
		{model.PermanentFailure(archive.ErrBeyond), 0, nil},
	} {
		for _, failure := range []error{c.failure, blanked{c.failure}} {
			j := &restorer{}
			a := j.newAttempt(source{Pair: s.Pair})
			a.chooser.chosen = s.first
			if f, isBad := j.blame(t.Context(), a, failure); isBad {
				j.findings = append(j.findings, f)
			}
			if got := j.findings.result(failure); len(got.BadBackups) != c.bad || !slices.Equal(got.DamagedFiles, c.files) {
				t.Errorf("%v as %q: found %+v", c.failure, failure, got)
			}
		}
	}
}
