package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// gapDelay is how long a missing segment gets to appear. It may still be being archived, in parallel with later ones.
const gapDelay = 3 * time.Second

// route is the way of a recovery from a backup to its end. That of a copy, which has all its WAL, is the zero value.
type route struct {
	backup repository.Record
	wal    archive.WAL
	stop   archive.Stop
}

// impossible marks an error that no retry can fix.
func impossible(err error) *model.Error {
	return model.Errorf(model.CodeRefused, "%s: %v", model.RestoreImpossible, err)
}

// plan chooses the backup, verifies the WAL after it and finds where recovery must end.
func (j *restorer) plan(ctx context.Context) (r route, err error) {
	var tooLate []string
	for {
		var history model.TimelineHistory
		r.backup, history, err = j.choose(tooLate)
		if err != nil {
			return r, err
		}

		r.wal = archive.WAL{Store: j.archive(), History: history, SegmentSize: r.backup.SegmentSize}
		r.stop, err = j.resolve(ctx, r)
		switch {
		case errors.Is(err, archive.ErrLaterBackup): // the clock of the host that took it was behind
			tooLate = append(tooLate, r.backup.ID)
		case errors.Is(err, archive.ErrNoSuchCommit):
			return r, impossible(err)
		case errors.Is(err, archive.ErrBeyond) && !j.Unflushed:
			return r, impossible(err).WithHint("restore without a target to get everything that was archived")
		case model.CodeOf(err) != model.CodeNotFound && model.CodeOf(err) != model.CodeRefused:
			return r, err
		case !j.passGap(r.backup, tooLate):
			return r, explainGap(err, r)
		}
	}
}

// passGap notes that the WAL after b is broken, and reports whether a later backup can be tried.
func (j *restorer) passGap(b repository.Record, except []string) bool {
	j.gaps = append(j.gaps, model.ArchiveGap{Until: b.Start + 1})
	next, _, err := j.choose(except)
	return err == nil && next.Start > b.Start
}

// explainGap adds to an error about missing or damaged WAL how far the route gets.
func explainGap(err error, r route) error {
	last := r.stop.LastCommit.UTC().Format(time.RFC3339Nano)
	e := *model.AsError(err)
	switch {
	case r.stop.End == 0, e.Code != model.CodeNotFound && !strings.Contains(e.Message, repository.Damaged):
		return err
	case r.stop.LastCommit.Before(r.backup.Finished):
		e.Message += "; no commit lies between the end of backup " + r.backup.ID + " and that file"
		return e.WithHint("to get the data up to there, use --to-lsn %s", r.stop.End)
	}
	e.Message += "; the last commit before that file is at " + last
	return e.WithHint("to get the data up to there, use --to-time %s", last)
}

func (j *restorer) resolve(ctx context.Context, r route) (archive.Stop, error) {
	if b := r.backup.BaseBackup; b.Detached || j.ownWALOnly {
		if j.Target.HasTarget() && j.Target.LSN != b.End {
			return archive.Stop{}, impossible(fmt.Errorf("the WAL after backup %s has expired", b.ID))
		}
		return r.wal.Resolve(archive.Goal{Backup: b, Target: model.Clone{LSN: b.End}})
	}

	listed, err := r.wal.End()
	if err != nil {
		return archive.Stop{}, err
	}
	// A directory that was away for a moment has looked empty.
	next := r.wal.Key(max(listed, r.backup.End))
	store := j.archive()
	if f, err := store.Get(next); err == nil {
		again, err := r.wal.End()
		if err := errors.Join(err, f.Close()); err != nil {
			return archive.Stop{}, err
		}
		listed = max(again, listed, r.backup.End)
	}

	m := datacopy.Meter{Report: j.report, Step: StepVerifyWAL, Total: int64(max(listed, r.backup.End) - r.backup.Start)}
	r.wal.Store = watchedStore{Store: store, get: func(name string) (io.ReadCloser, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		m.Add(r.wal.SegmentSize)

		f, err := store.Get(name)
		if errors.Is(err, fs.ErrNotExist) && j.fillsGaps && j.Other != nil {
			if err := j.Repository.CatchUp(j.Other, []string{name}); err != nil { // the next check would
				return nil, err
			}
			f, err = store.Get(name)
		}
		if errors.Is(err, fs.ErrNotExist) && clock.Sleep(ctx, gapDelay) == nil {
			return store.Get(name)
		}
		return f, err
	}}

	return r.wal.Resolve(archive.Goal{Backup: r.backup.BaseBackup, Target: j.Target, Known: j.Archived, Listed: listed})
}

// watchedStore is a store with another Get.
type watchedStore struct {
	archive.Store
	get func(name string) (io.ReadCloser, error)
}

func (s watchedStore) Get(name string) (io.ReadCloser, error) { return s.get(name) }

// choose returns the backup that was planned for the target or else, like model.Series.Choose, the best one. It leaves
// out those with the given IDs, and those that the job has found bad.
func (j *restorer) choose(except []string) (repository.Record, model.TimelineHistory, error) {
	all, err := j.Repository.Records()
	if err != nil {
		return repository.Record{}, nil, err
	}
	if len(all) == 0 { // not final: the repository may only be away
		if err := j.Repository.CheckReachable(); err != nil {
			return repository.Record{}, nil, err
		}
		return repository.Record{}, nil, model.Errorf(model.CodeNotFound, "the repository has no backup in %s", j.Path)
	}

	history, err := archive.LatestHistory(j.archive())
	if err != nil {
		return repository.Record{}, nil, err
	}
	all = slices.DeleteFunc(all, func(b repository.Record) bool {
		return !repository.InHistory(b.BaseBackup, history) || slices.Contains(except, b.ID)
	})

	series := j.seriesOf(all)
	target := j.Target
	target.Backup = cmp.Or(j.onlyBackup, target.Backup)
	i, err := series.Choose(target)
	if err != nil {
		if _, none := series.Choose(model.Clone{Backup: j.onlyBackup}); none == nil {
			err = impossible(err)
		} else if len(except) > 0 {
			err = impossible(archive.ErrLaterBackup)
		}
		return repository.Record{}, nil, err
	}

	for n, b := range series.Backups {
		if target.Backup == "" && slices.Contains(j.Planned, b.ID) && series.Leads(b, target) {
			i = n
		}
	}
	j.chosen = all[i]
	if j.Bin == "" { // it is only extracted
		return all[i], history, nil
	}
	return all[i], history, j.checkVersion(all[i])
}

// seriesOf returns the backups with what the store and this job know about them.
func (j *restorer) seriesOf(all []repository.Record) model.Series {
	series := model.Series{Backups: make([]model.BaseBackup, len(all)), Gaps: j.gaps}
	for i := range series.Backups {
		b := &series.Backups[i]
		*b = all[i].BaseBackup
		if slices.Contains(j.Bad, b.ID) && !b.Checked.Bad() {
			b.Checked = model.Verdict{At: b.Finished, Reason: "it has failed a drill or restore"}
		}
		for _, f := range j.findings {
			*b, _ = f.Apply(*b)
		}
	}
	return series
}
