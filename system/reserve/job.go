package reserve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// fastestJob is the rate, in bytes per second, at which a job may fill the page cache.
	fastestJob       = 4 << 30
	minWatchInterval = 5 * time.Millisecond
	maxWatchInterval = 50 * time.Millisecond
	maxLinks         = 256 // in pg_tblspc, whose owner can create any number
)

// Job keeps work that writes data within the budgets of its disks, in any process. The zero value is ready.
type Job struct {
	Files  userfs.Files // with which the directories are examined
	Clones bool         // see disk.Budget
	// Fragile means that an interruption destroys an instance, so that Watch applies disk.Budget.LastRoom.
	Fragile bool
}

// Need has the bytes that a job is going to add, by existing directory. Those on one disk add up.
type Need map[string]int64

// Demand is the part of a Need that falls on one disk.
type Demand struct {
	disk.Budget
	Dir   string // one of the directories on it
	Bytes int64

	device      uint64
	mayCompress bool
}

// JobBudget returns the budget for a job that writes in dir. It fails if dir cannot be measured.
func JobBudget(dir string) (disk.Budget, error) {
	d, err := Job{}.measure(dir)
	return d.Budget, err
}

// measure describes the disk of dir. Below the directory "instances" or "wal" of a storage root, what has been released
// of the reserve there is not available.
func (j Job) measure(dir string) (Demand, error) {
	space, err := j.Files.Space(dir)
	d := Demand{Budget: space.Budget(), Dir: dir, mayCompress: space.MayCompress}
	d.Clones = j.Clones

	for _, parent := range []string{"/instances/", "/wal/"} {
		at := strings.LastIndex(dir, parent)
		if err != nil || at < 0 {
			continue
		}

		home := dir[:at+len(parent)]
		if pieces, err := j.Files.ReadDir(filepath.Join(home, Name)); err == nil { // otherwise there is no reserve
			entries, _ := j.Files.ReadDir(home) // without them, the least reserve is assumed
			d.Owed = max(d.Reserve(len(entries)-1)-int64(len(pieces)), 0)
		}
	}
	return d, err
}

// Demands divides need among its disks. If a directory cannot be measured, it returns the others and the first error.
func (j Job) Demands(need Need) (all []Demand, failure error) {
	for _, dir := range slices.Sorted(maps.Keys(need)) {
		device, err := j.Files.Device(dir)
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		if i := slices.IndexFunc(all, func(d Demand) bool { return d.device == device }); i >= 0 {
			all[i].Bytes += need[dir]
			continue
		}

		d, err := j.measure(dir)
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		d.device = device
		d.Bytes = need[dir]
		all = append(all, d)
	}
	return all, failure
}

// Check returns a CodeUnavailable error with model.ErrNoSpace if need is known not to fit, and otherwise fails like
// Demands. On a file system that may compress, any room is worth a try under Watch.
func (j Job) Check(need Need) error {
	all, err := j.Demands(need)
	for _, d := range all {
		if room := d.JobRoom(); d.Bytes > room && (room == 0 || !d.mayCompress) {
			return shortage(d, "%s are needed, and jobs may take %s of the %s that are free",
				model.FormatBytes(d.Bytes), model.FormatBytes(room), model.FormatBytes(d.Free))
		}
	}
	return err
}

// stopped returns the error of a job that has filled a disk up to what is left.
func stopped(d Demand, left string) error {
	return shortage(d, "stopped to leave the last %s to running instances", left).WithReasons(model.ErrFilledDisk)
}

func shortage(d Demand, format string, args ...any) *model.Error {
	root, _, _ := strings.Cut(d.Dir, "/instances/") // the job's own directory is gone when the user reads this
	if root != d.Dir {
		root += "/instances"
	}
	return model.Errorf(model.CodeUnavailable, "not enough disk space: %s", fmt.Sprintf(format, args...)).
		WithReasons(model.ErrNoSpace).
		WithHint("free up space on the file system of %.200s", root)
}

// Watch returns a context that ends when a disk that has been filling has no more room for jobs. It watches dirs, which
// need not exist yet, and the WAL and tablespaces of those that are data directories.
//
// The caller must call end with the result of its work. If the watch has stopped that, end returns an error like that
// of Check instead, and the caller must see to it that the files are removed.
func (j Job) Watch(ctx context.Context, dirs ...string) (_ context.Context, end func(error) error) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := watcher{Job: j, dirs: dirs, first: map[uint64]disk.Budget{}}
	again, err := w.look()
	go func() { // not awaited, since a disk may hang
		defer func() { cancel(err) }()
		defer panics.ToError(&err)
		for err == nil && clock.Sleep(ctx, again) == nil {
			again, err = w.look()
		}
	}()

	return ctx, func(result error) error {
		cancel(nil)
		cause := context.Cause(ctx)
		if _, panicked := errors.AsType[*panics.Error](cause); panicked || errors.Is(cause, model.ErrNoSpace) {
			return cause
		}
		return result
	}
}

type watcher struct {
	Job
	dirs  []string
	first map[uint64]disk.Budget // by device
}

// look returns when to look again, or why the job must stop.
func (w watcher) look() (again time.Duration, err error) {
	const fewInodes = 8

	again = maxWatchInterval
	all, _ := w.Demands(w.WithLinks(w.dirs...)) // the work itself fails if it needs the others
	for _, d := range all {
		now := d.Released(-d.Owed)
		first, known := w.first[d.device]
		if !known {
			first = now
			w.first[d.device] = now
		}

		room := d.JobRoom()
		if w.Fragile {
			room = d.LastRoom()
		}
		// A tablespace that was full all along is no reason to stop a job that writes elsewhere.
		filling := now.Free < first.Free-disk.Piece || (d.LacksInodes() && now.FreeInodes < first.FreeInodes-fewInodes)
		switch {
		case room > 0 || !filling:
			again = min(again, time.Duration(room/(fastestJob/1000))*time.Millisecond)
		case d.LacksInodes():
			return 0, stopped(d, fmt.Sprintf("%d inodes", d.FreeInodes))
		default:
			return 0, stopped(d, model.FormatBytes(d.Free))
		}
	}
	return max(again, minWatchInterval), nil
}

// WithLinks returns a Need of no bytes in dirs, and in the WAL and tablespaces of those that are data directories.
func (j Job) WithLinks(dirs ...string) Need {
	need := Need{}
	for _, dir := range dirs {
		need[dir] = 0
		links := []string{filepath.Join(dir, "pg_wal")}
		for _, parent := range []string{pgdata.TablespaceDir, filepath.Join(pgdata.TablespaceDir, pgdata.AliasDir)} {
			entries, _ := j.Files.ReadDir(filepath.Join(dir, parent)) // it may not exist
			for _, e := range entries[:min(len(entries), maxLinks)] {
				links = append(links, filepath.Join(dir, parent, e.Name()))
			}
		}

		for _, link := range links {
			if target, _ := j.Files.Readlink(link); filepath.IsAbs(target) {
				need[target] = 0
			}
		}
	}
	return need
}
