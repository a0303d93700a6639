package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/archive"
)

// gapDelay is how long a missing segment gets to appear. It may still be being archived, in parallel with later ones.
const gapDelay = 3 * time.Second

// route is the way of a recovery from a backup to its end. That of a copy, which has all its WAL, is the zero value.
type route struct {
	from   source
	backup repository.Record
	wal    archive.WAL
	stop   archive.Stop
}

// walSize returns the bytes of the segments that a route reads, or up to two segments more.
func (r route) walSize() int64 { return int64(r.stop.End-r.backup.Start) + 2*r.wal.SegmentSize }

// replayRoom returns the bytes of WAL that need room while restore_command fetches the segments of a route.
func (r route) replayRoom() int64 { return min(r.walSize(), disk.LeastWAL) }

// criteria are what a job demands of a backup and its WAL.
type criteria struct {
	Goal
	bin        string // has the programs that must be able to recover the backup; empty if it is only extracted
	onlyBackup string // if not empty, the ID of the one backup that may be chosen
	ownWALOnly bool   // recovery ends with the backup
	keepsNoWAL bool   // the WAL is verified, but most of it is not needed
	fillsGaps  bool   // missing WAL is copied from the other repository
}

// chooser is the first step of an attempt. It finds a route, and writes only to the spool.
type chooser struct {
	criteria
	workspace
	from     source
	findings badBackups // of earlier attempts

	// It keeps these up to date even if it fails.
	gaps   []model.ArchiveGap // that it or an earlier attempt has met with this source
	chosen repository.Record  // by the last call of choose
	trust  model.Trust        // in that
}

// archive returns the WAL that the recovery may follow.
func (c *chooser) archive() archive.Store { return archive.Trusted(c.from.archive(), c.Trusted) }

// plan chooses the backup, verifies the WAL after it and finds where recovery must end.
func (c *chooser) plan(ctx context.Context) (route, error) {
	return c.planAnd(ctx, func(repository.Record) {})
}

// planAnd is like plan, and calls begin with its first choice before it verifies any WAL.
func (c *chooser) planAnd(ctx context.Context, begin func(repository.Record)) (r route, err error) {
	r.from = c.from
	var tooLate []string
	for isFirst := true; ; isFirst = false {
		var history model.TimelineHistory
		r.backup, history, err = c.choose(tooLate)
		if err != nil {
			return r, err
		}
		room := c.budget().KeptWAL(r.backup.Size)
		if isFirst {
			begin(r.backup)
		}

		r.wal = archive.WAL{Store: c.archive(), History: history, SegmentSize: r.backup.SegmentSize}
		r.stop, err = c.resolve(ctx, r, room)
		switch {
		case errors.Is(err, archive.ErrLaterBackup): // the clock of the host that took it was behind
			tooLate = append(tooLate, r.backup.ID)
		case errors.Is(err, archive.ErrNoSuchCommit):
			return r, model.PermanentFailure(err)
		case errors.Is(err, archive.ErrBeyond) && !c.Unflushed:
			return r, model.PermanentFailure(err).WithHint("restore without a target to get everything that was archived")
		case model.CodeOf(err) != model.CodeNotFound && model.CodeOf(err) != model.CodeRefused:
			return r, err
		case !c.passGap(r.backup, tooLate):
			return r, explainGap(err, r)
		}
	}
}

// passGap notes that the WAL after b is broken, and reports whether a later backup can be tried.
func (c *chooser) passGap(b repository.Record, except []string) bool {
	c.gaps = append(c.gaps, model.ArchiveGap{Until: b.Start + 1})
	next, _, err := c.choose(except)
	return err == nil && next.Start > b.Start
}

// explainGap adds to an error about missing or damaged WAL how far the route gets.
func explainGap(err error, r route) error {
	last := r.stop.LastCommit.UTC().Format(time.RFC3339Nano)
	e := model.AsError(err)
	switch {
	case r.stop.End == 0, e.Code != model.CodeNotFound && !errors.Is(err, model.ErrDamaged):
		return err
	case r.stop.LastCommit.Before(r.backup.Finished):
		e.Message += "; no commit lies between the end of backup " + r.backup.ID + " and that file"
		return e.WithHint("to get the data up to there, use --to-lsn %s", r.stop.End)
	}
	e.Message += "; the last commit before that file is at " + last
	return e.WithHint("to get the data up to there, use --to-time %s", last)
}

// resolve verifies the WAL of r, and keeps up to room bytes of it in the spool.
func (c *chooser) resolve(ctx context.Context, r route, room int64) (archive.Stop, error) {
	if b := r.backup.BaseBackup; b.Detached || c.ownWALOnly {
		if c.Target.HasTarget() && c.Target.LSN != b.End {
			return archive.Stop{}, model.PermanentFailure(fmt.Errorf("the WAL after backup %s has expired", b.ID))
		}
		return r.wal.Resolve(archive.Goal{Backup: b, Target: model.Clone{LSN: b.End}})
	}

	listed, err := r.wal.End()
	if err != nil {
		return archive.Stop{}, err
	}
	// A directory that was away for a moment has looked empty.
	next := r.wal.Key(max(listed, r.backup.End))
	store := c.archive()
	if f, err := store.Get(next); err == nil {
		again, err := r.wal.End()
		if err := errors.Join(err, f.Close()); err != nil {
			return archive.Stop{}, err
		}
		listed = max(again, listed, r.backup.End)
	}

	total := int64(max(listed, r.backup.End) - r.backup.Start)
	m := datacopy.Meter{Report: c.report, Step: "verifying WAL", OfWAL: true, Total: total}
	if c.keepsNoWAL {
		room = 0
	}
	getNext := c.spool.reader(r, r.backup.Start, max(listed, r.backup.End), room)
	r.wal.Store = watchedStore{Store: store, get: func(name string) (io.ReadCloser, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		m.Add(r.wal.SegmentSize)

		f, err := getNext(name)
		if errors.Is(err, fs.ErrNotExist) && c.fillsGaps && c.from.Other != nil {
			if err := c.from.Repository.CatchUp(c.from.Other, []string{name}); err != nil { // the next check would
				return nil, err
			}
			f, err = store.Get(name)
		}
		if errors.Is(err, fs.ErrNotExist) && clock.Sleep(ctx, gapDelay) == nil {
			return store.Get(name)
		}
		return f, err
	}}

	return r.wal.Resolve(archive.Goal{Backup: r.backup.BaseBackup, Target: c.Target, Known: c.Archived, Listed: listed})
}

// watchedStore is a store with another Get.
type watchedStore struct {
	archive.Store
	get func(name string) (io.ReadCloser, error)
}

func (s watchedStore) Get(name string) (io.ReadCloser, error) { return s.get(name) }

// choose returns the backup that was planned for the target or else, like model.Series.Choose, the best one. It leaves
// out those with the given IDs, and those that the job has found bad.
func (c *chooser) choose(except []string) (repository.Record, model.TimelineHistory, error) {
	all, err := c.from.Repository.Records()
	if err != nil {
		return repository.Record{}, nil, err
	}
	if len(all) == 0 { // not final: the repository may only be away
		if err := c.from.Repository.CheckReachable(); err != nil {
			return repository.Record{}, nil, err
		}
		return repository.Record{}, nil, model.Errorf(model.CodeNotFound, "the repository has no backup in %s", c.from.Path)
	}

	history, err := archive.LatestHistory(c.archive())
	if err != nil {
		return repository.Record{}, nil, err
	}
	all = slices.DeleteFunc(all, func(b repository.Record) bool {
		isOwn := repository.InHistory(b.BaseBackup, history) && repository.InHistory(b.BaseBackup, c.Trusted.History)
		return !isOwn || slices.Contains(except, b.ID)
	})

	series := c.seriesOf(all)
	target := c.Target
	target.Backup = cmp.Or(c.onlyBackup, target.Backup)
	i, err := series.Choose(target)
	if err != nil {
		if reason := c.from.Repository.Unreadable(); reason != "" {
			err = fmt.Errorf("%w; a further backup was left out: %s", err, reason)
		}
		if _, none := series.Choose(model.Clone{Backup: c.onlyBackup}); none == nil {
			err = model.PermanentFailure(err)
		} else if len(except) > 0 {
			err = model.PermanentFailure(archive.ErrLaterBackup)
		}
		return repository.Record{}, nil, err
	}

	for n, b := range series.Backups {
		if target.Backup == "" && slices.Contains(c.Backups.Planned, b.ID) && series.Leads(b, target) {
			i = n
		}
	}
	all[i].Suspicion = series.Backups[i].Suspicion
	c.chosen = all[i]
	c.trust = model.Judge(series.Backups)[i]
	if c.bin == "" {
		return all[i], history, nil
	}
	return all[i], history, c.checkVersion(all[i])
}

// seriesOf returns the backups with what the store and this job know about them.
func (c *chooser) seriesOf(all []repository.Record) model.Series {
	series := model.Series{Backups: make([]model.BaseBackup, len(all)), Gaps: c.gaps}
	for i := range series.Backups {
		b := &series.Backups[i]
		*b = all[i].BaseBackup
		b.Suspicion = cmp.Or(c.Backups.Suspicions[b.ID], b.Suspicion)
		if slices.Contains(c.Backups.Bad, b.ID) && !b.Checked.Bad() {
			b.Checked = model.Verdict{At: b.Finished, Reason: "it has failed a drill or restore"}
		}
		for _, f := range c.findings {
			*b, _ = f.Apply(*b)
		}
	}
	return series
}

func (c *chooser) checkVersion(b repository.Record) error {
	version, err := exec.Command(filepath.Join(c.bin, "postgres"), "--version").Output()
	if err != nil {
		return err
	}

	major, _, _ := strings.Cut(b.Version, ".")
	if !strings.Contains(string(version), ") "+major+".") {
		return model.PermanentFailure(fmt.Errorf("backup %s needs PostgreSQL %s", b.ID, major))
	}
	return nil
}
