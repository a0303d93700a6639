// Package restore makes a data directory from a backup or a running instance, and recovers it to a point in time.
//
// An attempt has up to three steps, each of which takes the results of those before it:
//
//  1. Choosing (chooser) finds a backup, verifies its WAL and returns a route.
//  2. Extracting (attempt.extract) writes the files of that backup and returns baseFiles.
//  3. Replaying (replayer) recovers those files along the route, in a temporary PostgreSQL.
//
// Where time counts, the first two run at once. The WAL waits for the third in a spool.
//
// After a failure, the restorer may make a new attempt: with another backup, with the other repository, and at last
// without lost blocks. A copy of a running instance has no repository and no restorer; a transfer provides its files.
//
// A restore in place without a target replays in several passes, while its source runs and after it has stopped; see
// headStart.
package restore

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// NotesDir is the directory inside the data directory with what one restore_command must know of the job, or of the
// command before.
const NotesDir = "pgctl_prefetch"

const stepReplay = "replaying WAL"

// Goal says which backups to recover, and how far.
type Goal struct {
	repository.Location
	Target model.Clone `json:"target,omitzero"`
	// Archived is how far the repository is known to reach. Unflushed means that the source still has later WAL.
	Archived  model.RecoveryPoint `json:"archived,omitzero"`
	Unflushed bool                `json:"unflushed,omitempty"`
	// Settled means that Archived covers all that must be restored. Otherwise the WAL of both repositories is read.
	Settled bool `json:"settled,omitempty"`
	// Trusted keeps the recovery off the WAL of a second writer.
	Trusted model.TrustedWAL `json:"trusted,omitzero"`
	// OtherForWAL rules out the backups of the other repository.
	OtherForWAL bool `json:"otherForWAL,omitempty"`

	Backups KnownBackups `json:"backups,omitzero"`
}

// KnownBackups has IDs of backups, as the store knows them.
type KnownBackups struct {
	Planned []string `json:"planned,omitempty"` // the one to try first in each repository
	Bad     []string `json:"bad,omitempty"`     // their data has failed a check
	// Suspicions has model.BaseBackup.Suspicion by the ID. The repository may lack some.
	Suspicions map[string]model.Suspicion `json:"suspicions,omitempty"`
}

// Postgres describes the temporary server that replays WAL.
type Postgres struct {
	Bin string `json:"bin"` // directory of its programs
	// Parameters has the cluster's config.DataParameters, and its shared_buffers. The server gets fewer buffers if the
	// host is short of memory.
	Parameters map[string]string `json:"parameters,omitempty"`
}

// Layout says where the files of an instance are, besides the job's working directory. With the zero value, all are
// inside that.
type Layout struct {
	Incarnation model.Incarnation `json:"incarnation,omitempty"` // names its directories in tablespaces
	WALDir      string            `json:"walDir,omitempty"`      // to which pg_wal links, if any
	Seed        Seed              `json:"seed,omitzero"`
}

// Seed is an older data directory that spares transfers; see datacopy.Target.
type Seed struct {
	Dir   string `json:"dir,omitempty"`   // empty if there is none
	Spare bool   `json:"spare,omitempty"` // nothing else needs it, so its files are moved and rewritten
}

// PostRestore says how recovered data is changed for the cluster that gets it.
type PostRestore struct {
	Port         int    `json:"port,omitempty"`         // 0 if the data will not run
	CronDatabase string `json:"cronDatabase,omitempty"` // cron.database_name
	Mask         Mask   `json:"mask,omitzero"`

	// Standbys are restored to the same point by RestoreUnpromoted, and will need the WAL from there on.
	Standbys []model.Incarnation `json:"standbys,omitempty"`
}

// Restore is the job that recovers a backup, and leaves the cleanly stopped data directory of a primary.
type Restore struct {
	Goal
	Postgres
	Layout
	PostRestore
	Standby bool `json:"standby,omitempty"` // replay nothing, and leave the data directory of a standby
	// EndFile is set if the source is still running, and all its commits are wanted. The job then follows the archive
	// beyond the target, until this file has the model.RecoveryPoint at which the archive ends.
	EndFile string `json:"endFile,omitempty"`
}

// RestoreUpdate is the report of the jobs that create a data directory.
type RestoreUpdate struct {
	datacopy.Progress
	repository.Summary
	Fetched int64 `json:"fetched,omitempty"` // bytes of Size that were not there already
	// Fork is where the WAL of an unpromoted restore ends. It is zero if the data cannot run as a standby.
	Fork model.TimelineSwitch `json:"fork,omitzero"`
	// Waiting is true once the job lacks little more than what Restore.EndFile is going to announce.
	Waiting bool `json:"waiting,omitempty"`
	// Shortfalls says what the data may lack although the job has succeeded.
	Shortfalls []model.Shortfall `json:"shortfalls,omitempty"`
}

func restoreProgress(report func(RestoreUpdate)) func(datacopy.Progress) {
	return func(p datacopy.Progress) { report(RestoreUpdate{Progress: p}) }
}

// Name implements backup.Job.
func (Restore) Name() string { return "restore" }

// Run implements backup.Job.
func (r Restore) Run(ctx context.Context, report func(RestoreUpdate)) error {
	return r.restore(ctx, false, report)
}

func (r Restore) restore(ctx context.Context, unpromoted bool, report func(RestoreUpdate)) error {
	repository.RaiseMemoryLimit()
	w, err := newWorkspace(r.Layout, restoreProgress(report))
	if err != nil {
		return err
	}

	r.Target.Salvage = r.Target.Salvage && !r.Standby // which must equal its source
	j := &restorer{workspace: w.patient(ctx), criteria: criteria{Goal: r.Goal, bin: r.Bin}}
	if r.EndFile != "" {
		j.previews = !unpromoted && !r.Target.Salvage
		if err := j.follow(ctx, r, report); err != nil {
			report(RestoreUpdate{Summary: repository.Summary{Findings: j.findings.result(err)}})
			return err
		}
	}

	var result RestoreUpdate
	note, err := j.fromEither(ctx, func(a *attempt) (err error) {
		if r.Standby {
			result, err = a.restoreStandby(ctx)
			return err
		}
		return j.alongRoute(ctx, a, func(ctx context.Context, p replayer) (err error) {
			result, err = a.restoreToTarget(ctx, p, r, unpromoted)
			return err
		})
	})
	result.Reached += note
	result.Shortfalls = j.shortfalls()
	result.Findings = j.findings.result(err)
	report(result)
	return err
}

func (a *attempt) restoreStandby(ctx context.Context) (result RestoreUpdate, err error) {
	ctx, end := a.watch(ctx)
	defer func() { err = end(err) }()

	b, _, err := a.chooser.choose(nil)
	if err != nil {
		return result, err
	}

	result.Summary = b.Summary()
	files, err := a.extract(ctx, b, extractOptions{dataDir: a.dir, durable: true})
	result.Fetched = files.Fetched
	if err != nil {
		return result, err
	}
	return result, control.WriteDurable(filepath.Join(a.dir, "standby.signal"), nil)
}

// restoreToTarget recovers the files of p as the job asks.
func (a *attempt) restoreToTarget(
	ctx context.Context, p replayer, job Restore, unpromoted bool,
) (result RestoreUpdate, err error) {
	result.Summary = p.backup.Summary()
	result.Fetched = p.Fetched

	p.Postgres = job.Postgres
	p.unpromoted = unpromoted
	p.followed = len(job.Standbys) > 0
	if job.Target.Salvage {
		p.knownDamage = cmp.Or(p.backup.Damage, p.backup.Checked.Reason)
	}

	switch {
	case unpromoted && job.Target.Salvage: // no standby: the primary's host may have found other blocks than this one
	case unpromoted:
		result.Fork, err = p.replayUnpromoted(ctx)
	default:
		result.Reached, err = p.replay(ctx, job.PostRestore)
		_, a.recovered = errors.AsType[maskError](err)
	}
	return result, err
}
