package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/wal"
)

// A cluster's two repositories have backups of their own, and the same WAL. Nothing that works on one may wait long for
// the other.
const (
	// pairGrace is archive.Pair.Grace. While a repository hangs, each run of archive_command loses that much.
	pairGrace = 2 * time.Second
	// otherTimeout bounds the first request to one of two repositories, and one round of copying WAL between them.
	otherTimeout = 12 * time.Second
)

var errTimeout = model.Errorf(model.CodeUnavailable, "the repository does not respond in time")

// within abandons do after otherTimeout. It continues until the process ends.
func within(do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		return err
	case <-time.After(otherTimeout):
		return errTimeout
	}
}

// openOther opens the other repository of the cluster to which an access file belongs, or returns nil.
func openOther(file, path string) *Repository {
	other, _ := OpenFile(control.OtherAccessFile(file), path) // the work on that repository reports an error
	return other
}

// OpenArchive is like OpenFile, but returns the WAL archive in both repositories of a cluster that has two. It fails
// only if neither can be opened, with the error of the first.
func OpenArchive(file, path string) (archive.Store, error) {
	first, err := OpenFile(file, path)
	return pairOf(first, openOther(file, path), err)
}

// OpenFollowed is like OpenArchive for the source of a standby cluster, whose path may lack the UID; see OpenCluster.
// If neither repository can be opened, it returns the error of OpenCluster.
func OpenFollowed(file, path string) (archive.Store, error) {
	first, err := OpenCluster(file, &path)
	return pairOf(first, openOther(file, path), err)
}

// pairOf returns the archive in those repositories that are not nil, or else err.
func pairOf(first, second *Repository, err error) (archive.Store, error) {
	switch {
	case first != nil && second != nil:
		return &archive.Pair{Stores: [2]archive.Store{first, second}, Grace: pairGrace}, nil
	case first != nil || second != nil:
		return cmp.Or(first, second), nil
	}
	return nil, err
}

// catchUp copies those of the sorted segments to r that other has, each after the history of its timeline. It fails if
// r refuses one, or if it runs out of time while it makes progress. Failures of other leave the segments missing.
func (r *Repository) catchUp(other *Repository, names []string) error {
	if other == nil || len(names) == 0 {
		return nil
	}

	var copied atomic.Int64
	transfer := func(name string) error {
		f, err := other.Get(name)
		if err != nil {
			return nil //nolint:nilerr // see above
		}
		defer f.Close()
		if err := r.Put(name, f); !errors.Is(err, fs.ErrExist) {
			copied.Add(1)
			return err
		}
		return nil
	}

	err := within(func() error {
		for rest := names; len(rest) > 0; {
			dir := path.Dir(rest[0])
			n := sort.Search(len(rest), func(i int) bool { return path.Dir(rest[i]) > dir })
			listed, _ := other.List(dir) // after an error, nothing
			present := slices.DeleteFunc(slices.Clone(rest[:n]), func(name string) bool {
				_, found := slices.BinarySearch(listed, path.Base(name))
				return !found
			})
			rest = rest[n:]
			if len(present) == 0 {
				continue
			}

			timeline := wal.ParseName(path.Base(present[0])).Timeline
			if err := transfer(archive.Key(wal.HistoryName(timeline))); err != nil {
				return err
			}
			each := func(_ context.Context, i int) error { return transfer(present[i]) }
			if err := datacopy.Each(context.Background(), len(present), each); err != nil {
				return err
			}
		}
		return nil
	})
	if !errors.Is(err, errTimeout) {
		return err
	}

	if copied.Load() > 0 {
		return model.Errorf(model.CodeUnavailable, "it lacks %d WAL files, which are being copied from the other repository",
			max(1, int64(len(names))-copied.Load()))
	}
	return nil
}

// bothArchives is the WAL that either of two repositories has. Unlike archive.Pair, it lists them however long that
// takes: the end of the listing is that of the restore.
type bothArchives struct {
	*archive.Pair
	accessFile string // of the first
}

func (b *bothArchives) List(dir string) ([]string, error) {
	first, firstErr := b.Stores[0].List(dir)
	second, secondErr := b.Stores[1].List(dir)
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(first, second)))), cmp.Or(firstErr, secondErr)
}

// archive returns the store from which WAL is restored.
func (j *restorer) archive() archive.Store {
	if j.both != nil {
		return j.both
	}
	return j.repository
}

// consultOther makes the restore read the WAL of both repositories, since either may have got some after the store
// last heard of them. If the other cannot be read, it returns a note that says so.
func (j *restorer) consultOther() (note string) {
	other := j.other
	err := within(func() error {
		if err := other.checkReachable(); err != nil {
			return err
		}
		_, err := archive.LatestHistory(other)
		return err
	})

	switch {
	case err == nil:
		j.both = &bothArchives{&archive.Pair{Stores: [2]archive.Store{j.repository, other}, Grace: pairGrace}, j.AccessFile}
	case model.CodeOf(err) != model.CodeNotFound && !errors.Is(err, fs.ErrNotExist): // which means that it has no WAL
		return fmt.Sprintf(" (the other repository may have later commits, but cannot be read: %.300s)", model.Message(err))
	}
	return ""
}

// fromEither calls restore for the repository of a goal and, if that fails, for the other one. Both are held to the
// same Goal.Archived, so the result is the same. note explains what was passed over.
func (j *restorer) fromEither(ctx context.Context, goal Goal, restore func() error) (note string, err error) {
	j.Goal = goal
	j.repositories, err = j.open()
	if err != nil {
		return "", err
	}

	if j.other != nil {
		err = within(j.repository.checkReachable)
		if err == nil && !j.Settled {
			note = j.consultOther()
		}
	}
	if err == nil {
		err = j.withFallback(ctx, restore)
	}
	if err != nil && ctx.Err() == nil && !j.recovered && !disk.IsShortage(err) && j.other != nil && !j.OtherForWAL {
		note, err = j.fromOther(ctx, err, restore)
	}

	err = j.lastResort(ctx, err, restore)
	if err != nil {
		return "", j.withFindings(err)
	}
	if len(j.findings) > 0 {
		note = " (" + j.describeFindings() + ")" + note
	}
	return note, nil
}

// fromOther calls restore for the other repository, after a failure with the first.
func (j *restorer) fromOther(ctx context.Context, failure error, restore func() error) (note string, err error) {
	j.report(Progress{Step: "turning to the other repository"})
	j.repository, j.other = j.other, j.repository
	j.AccessFile = control.OtherAccessFile(j.AccessFile)
	j.gaps = nil
	if err := os.RemoveAll(filepath.Join(j.dir, SpoolDir)); err != nil {
		return "", err
	}

	err = within(j.repository.checkReachable)
	if err == nil {
		err = j.withFallback(ctx, restore)
	}

	final := func(err error) bool { return strings.Contains(err.Error(), model.RestoreImpossible) }
	switch {
	case err == nil:
		return fmt.Sprintf(" (from the other repository, because: %.300s)", model.Message(failure)), nil
	case j.recovered: // it has nothing to do with a repository
		return "", err
	case final(err): // a retry can succeed unless both are
		return "", failure
	case final(failure):
		return "", err
	}
	return "", fmt.Errorf("%w; from the other repository: %w", failure, err)
}
