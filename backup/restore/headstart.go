package restore

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

const (
	// shortPass is how long a pass may take for the WAL that has arrived meanwhile to be left to the last one.
	shortPass = 10 * time.Second
	// passInterval is the time between the passes of a job that waits for its source to stop.
	passInterval    = time.Minute
	endPollInterval = 20 * time.Millisecond // the cluster is down
)

// headStart is data that has been recovered along a route and not promoted, so that it can take later WAL.
type headStart struct {
	route
	files baseFiles
	trust model.Trust // in the backup
}

// follow recovers the data of a source that is still running, in passes that each end with the WAL archived by then.
// It returns once job.EndFile says where the archive ends for good. The goal of j is then that end, and j.head has
// most of the way behind it.
func (j *restorer) follow(ctx context.Context, job Restore, report func(RestoreUpdate)) error {
	waiting := false
	previous := time.Duration(math.MaxInt64)
	for {
		began := clock.SinceBoot()
		_, err := j.fromEither(ctx, func(a *attempt) error {
			return j.alongRoute(ctx, a, func(ctx context.Context, p replayer) error { return j.runAhead(ctx, a, p, job) })
		})
		if err != nil {
			return err
		}
		j.Target.LSN = 0

		took := clock.SinceBoot() - began
		waiting = waiting || took < shortPass || took >= previous // more passes would not shorten the stop
		previous = took

		var patience time.Duration
		if waiting {
			patience = passInterval
			report(RestoreUpdate{Progress: datacopy.Progress{Step: "waiting for the last WAL"}, Waiting: true})
		}
		if ended, err := awaitEnd(ctx, job.EndFile, patience, &j.Archived); ended || err != nil {
			return err
		}
	}
}

// awaitEnd reads end from a file, and reports whether that has appeared in time.
func awaitEnd(ctx context.Context, file string, patience time.Duration, end *model.RecoveryPoint) (bool, error) {
	deadline := clock.SinceBoot() + patience
	for {
		text, err := os.ReadFile(file)
		switch {
		case err == nil:
			return true, json.Unmarshal(text, end)
		case !errors.Is(err, fs.ErrNotExist):
			return false, err
		case clock.SinceBoot() >= deadline:
			return false, nil
		}
		if err := clock.Sleep(ctx, endPollInterval); err != nil {
			return false, err
		}
	}
}

// runAhead recovers the files of p without promoting them, and makes the result the head start.
func (j *restorer) runAhead(ctx context.Context, a *attempt, p replayer, job Restore) error {
	conf := filepath.Join(p.dataDir, "postgresql.conf")
	source, _ := os.ReadFile(conf) // recovery replaces it, and the next one needs it too; see sandboxSettings

	p.Postgres = job.Postgres
	p.unpromoted = true
	if _, err := p.replayUnpromoted(ctx); err != nil {
		return err
	}
	if j.previews && j.previewed != p.backup.ID {
		if err := p.preview(ctx); err != nil {
			return err
		}
		j.previewed = p.backup.ID
	}

	if err := os.WriteFile(conf, source, 0o600); err != nil {
		return err
	}
	j.head = &headStart{route: p.route, files: p.baseFiles, trust: a.chooser.trust}
	return nil
}

// alongRoute calls replay with a route to the goal and the files for it: those of the head start, or else a backup. A
// head start is used once.
func (j *restorer) alongRoute(
	ctx context.Context, a *attempt, replay func(context.Context, replayer) error,
) (err error) {
	ctx, end := a.watch(ctx)
	defer func() { err = end(err) }()

	if head := j.head; head != nil {
		r, continues, err := a.chooser.extend(ctx, head.route)
		if err != nil { // the other repository may have the WAL
			return err
		}

		j.head = nil
		if continues {
			a.chooser.chosen = r.backup
			a.chooser.trust = head.trust
			err := replay(ctx, replayer{workspace: a.workspace, route: r, baseFiles: head.files})
			if err == nil || ctx.Err() != nil || showsWrongData(err) {
				return err
			}
		}
	}

	r, files, err := a.prepareAndExtract(ctx)
	if err != nil {
		return err
	}
	return replay(ctx, replayer{workspace: a.workspace, route: r, baseFiles: files})
}

// extend returns a route from the backup of an earlier one to the goal, and whether data that has followed the earlier
// one can go on along it. That fails after a failover that has discarded some of its WAL, or if the edits differ.
func (c *chooser) extend(ctx context.Context, earlier route) (r route, continues bool, err error) {
	history, err := archive.LatestHistory(c.archive())
	if err != nil {
		return r, false, err
	}

	r = earlier
	r.from = c.from
	r.wal = archive.WAL{Store: c.archive(), History: history, SegmentSize: r.backup.SegmentSize}
	if r.wal.TimelineAt(earlier.stop.End) != earlier.stop.Timeline {
		return r, false, nil
	}

	rest := r // only the new WAL is read
	rest.backup.Start = earlier.stop.Start
	rest.backup.End = earlier.stop.End
	room := c.budget().KeptWAL(0)
	r.stop, err = c.resolve(ctx, rest, room)
	if err != nil {
		return r, false, err
	}

	if len(earlier.stop.Edits.Patches)+len(r.stop.Edits.Patches) > 0 { // an edit depends on the WAL before and after it
		r.stop, err = c.resolve(ctx, r, room)
		return r, reflect.DeepEqual(r.stop.Edits.Patches, earlier.stop.Edits.Patches), err
	}
	r.stop.LastCommit = clock.Later(r.stop.LastCommit, earlier.stop.LastCommit)
	r.stop.MaxPrepared = max(r.stop.MaxPrepared, earlier.stop.MaxPrepared)
	r.stop.Edits.Overwritten = slices.Concat(earlier.stop.Edits.Overwritten, r.stop.Edits.Overwritten)
	return r, true, nil
}
