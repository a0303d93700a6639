package restore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// twoSamples is a restorer whose two repositories have the same backups.
type twoSamples struct {
	*restorer
	own, other sample

	tried []string  // the repository and backup of each extraction
	files baseFiles // of the last
}

func newTwoSamples(t *testing.T) *twoSamples {
	s := &twoSamples{own: newSample(t), other: newSample(t)}
	file := filepath.Join(t.TempDir(), "repository.json")
	check(t, os.WriteFile(file, must(json.Marshal(s.own.access)), 0o600))
	check(t, os.WriteFile(control.OtherAccessFile(file), must(json.Marshal(s.other.access)), 0o600))

	s.restorer = &restorer{workspace: workspace{dir: t.TempDir(), report: func(datacopy.Progress) {}}}
	s.Location = repository.Location{AccessFile: file, Path: "shop/blocks"}
	return s
}

// restore chooses and extracts a backup in each attempt, and then calls rest unless that is nil.
func (s *twoSamples) restore(ctx context.Context, rest steps) error {
	names := map[string]string{
		s.AccessFile:                          "own",
		control.OtherAccessFile(s.AccessFile): "other",
		s.own.first.ID:                        "first",
		s.own.second.ID:                       "second",
	}
	_, err := s.fromEither(ctx, func(a *attempt) error {
		b, _, err := a.chooser.choose(nil)
		if err != nil {
			return err
		}

		s.tried = append(s.tried, names[a.chooser.from.AccessFile]+" "+names[b.ID])
		s.files, err = a.extract(ctx, b, extractOptions{dataDir: a.dir})
		if err != nil || rest == nil {
			return err
		}
		return rest(a)
	})
	return err
}

func (s *twoSamples) wantTried(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(s.tried, want) {
		t.Errorf("the attempts were %q, want %q", s.tried, want)
	}
}

func TestAttemptInOtherRepositoryStartsClean(t *testing.T) {
	s := newTwoSamples(t)
	check(t, os.Remove(s.own.dir+packOf(s.own.second))) // the other repository has its block

	check(t, s.restore(t.Context(), func(a *attempt) error {
		if len(s.tried) == 1 {
			a.chooser.passGap(s.own.second, nil)
			return errors.New("connection refused")
		}
		if len(a.chooser.gaps) > 0 || len(s.files.BadPacks) > 0 {
			t.Errorf("the attempt has inherited the gaps %v and the bad packs %v", a.chooser.gaps, s.files.BadPacks)
		}
		if options := a.chooser.from.walOptions(); options[1] != s.AccessFile || !slices.Contains(options, "--both") {
			t.Errorf("the WAL would be read with %q", options)
		}
		return nil
	}))
	s.wantTried(t, "own second", "other second")
}

// A second attempt could copy a table into the cluster twice.
func TestNoAttemptFollowsARecovery(t *testing.T) {
	s := newTwoSamples(t)
	s.partial = true
	check(t, os.Remove(s.own.dir+packOf(s.own.second)))
	check(t, os.Remove(s.other.dir+packOf(s.other.second)))

	err := s.restore(t.Context(), func(a *attempt) error {
		a.recovered = true
		return errors.New("the table exists")
	})
	if err == nil {
		t.Error("the restore has succeeded")
	}
	s.wantTried(t, "own second", "own first")
}

func TestLostBlocksAreTheLastResort(t *testing.T) {
	const file = "base/1/16384"
	for name, c := range map[string]struct {
		salvage, partial bool
		filler           byte
	}{
		"cluster":            {},
		"table":              {partial: true, filler: 0xff},
		"salvage":            {salvage: true},
		"salvage of a table": {salvage: true, partial: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTwoSamples(t)
			s.Target = model.Clone{Backup: s.own.second.ID, Salvage: c.salvage}
			s.partial = c.partial
			check(t, os.Remove(s.own.dir+packOf(s.own.second)))
			check(t, os.Remove(s.other.dir+packOf(s.other.second)))

			err := s.restore(t.Context(), nil)
			if !c.salvage && !c.partial {
				if err == nil {
					t.Error("the restore has succeeded without a block")
				}
				s.wantTried(t, "own second", "other second")
				return
			}

			check(t, err)
			s.wantTried(t, "own second", "other second", "own second")
			losses := s.files.losses()
			if len(losses) != 1 || losses[0].File != file || losses[0].Bytes != datacopy.BlockSize {
				t.Errorf("the losses are %v", losses)
			}
			content := must(os.ReadFile(filepath.Join(s.dir, file)))
			if !bytes.HasPrefix(content, bytes.Repeat([]byte{c.filler}, datacopy.BlockSize)) || s.files.salvaged != c.salvage {
				t.Errorf("the lost block begins with %x; salvaged: %t", content[:8], s.files.salvaged)
			}
		})
	}
}
