// Package restore makes a data directory from a backup or a running instance, and recovers it to a point in time.
package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/reserve"
)

// SpoolDir is the directory inside the data directory in which restore_command keeps prefetched WAL.
const SpoolDir = "pgctl_prefetch"

// StepCopyObject is the only step of the restore of a database or table that changes the cluster.
const StepCopyObject = "copying into the cluster"

// The steps of a restore whose progress is in bytes of WAL.
const (
	StepVerifyWAL = "verifying WAL"
	StepReplay    = "replaying WAL"
)

// Goal says which backups to recover, and how far.
type Goal struct {
	repository.Location
	Target model.Clone `json:"target,omitzero"`
	// Archived is how far the repository is known to reach. Unflushed means that the source still has later WAL.
	Archived  model.RecoveryPoint `json:"archived,omitzero"`
	Unflushed bool                `json:"unflushed,omitempty"`
	// Settled means that Archived covers all that must be restored. Otherwise the WAL of both repositories is read.
	Settled bool `json:"settled,omitempty"`
	// OtherForWAL rules out the backups of the other repository.
	OtherForWAL bool `json:"otherForWAL,omitempty"`

	// These are IDs of backups, as the store knows them: the one to try first in each repository, and those whose data
	// has failed a check.
	Planned []string `json:"planned,omitempty"`
	Bad     []string `json:"bad,omitempty"`
}

// Postgres describes the temporary server that replays WAL.
type Postgres struct {
	Bin        string            `json:"bin"`                  // directory of its programs
	Parameters map[string]string `json:"parameters,omitempty"` // see config.DataParameters
}

// Layout says where the files of an instance are, besides the job's working directory. With the zero value, all are
// inside that.
type Layout struct {
	Incarnation model.Incarnation `json:"incarnation,omitempty"` // names its directories in tablespaces
	WALDir      string            `json:"walDir,omitempty"`      // to which pg_wal links, if any
	Seed        string            `json:"seed,omitempty"`        // older data that spares transfers; see datacopy.Target
}

// PostRestore says how recovered data is changed for the cluster that gets it.
type PostRestore struct {
	Port         int    `json:"port,omitempty"`         // 0 if the data will not run
	CronDatabase string `json:"cronDatabase,omitempty"` // cron.database_name
	MaskFile     string `json:"maskFile,omitempty"`     // a psql script that runs after recovery
	MaskDatabase string `json:"maskDatabase,omitempty"` // in which it begins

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
}

// RestoreUpdate is the report of the jobs that create a data directory.
type RestoreUpdate struct {
	datacopy.Progress
	repository.Summary
	Fetched int64 `json:"fetched,omitempty"` // bytes of Size that were not there already
	// Fork is where the WAL of an unpromoted restore ends. It is zero if the data cannot run as a standby.
	Fork model.TimelineSwitch `json:"fork,omitzero"`
}

func restoreProgress(report func(RestoreUpdate)) func(datacopy.Progress) {
	return func(p datacopy.Progress) { report(RestoreUpdate{Progress: p}) }
}

// restorer has the steps that the jobs which write a data directory have in common.
type restorer struct {
	Goal
	Postgres
	Layout
	repository.Pair
	binary string // this program, for restore_command
	dir    string
	report func(datacopy.Progress)

	onlyBackup string                 // if not empty, the ID of the one backup that may be chosen
	fillsGaps  bool                   // missing WAL is copied from the other repository
	reflinked  bool                   // the files share the blocks of their source
	omits      func(path string) bool // if not nil, the data is thrown away, and extract leaves holes for these files
	recovered  bool                   // what can still fail has nothing to do with the repository
	ownWALOnly bool                   // recovery ends with the backup
	unpromoted bool                   // recovery ends with a shutdown
	followed   bool                   // standbys will replay the WAL that the temporary server writes

	space   reserve.Job
	keptWAL int64 // bytes of WAL that need room beside the files

	knownDamage string // describes what was wrong with the data when it was read from its instance

	timing model.RestoreTiming // of a drill

	chosen   repository.Record  // by the last call of choose
	findings []Finding          // on the backups that it has tried
	gaps     []model.ArchiveGap // that it has run into
	both     *jointArchive      // if not nil, the WAL is read from there

	readOnly   bool              // it writes nothing about packs to the repository
	peers      []datacopy.Peer   // instances that may have the blocks of bad packs
	badPacks   map[string]string // those that have lacked blocks, with the reasons
	lost       []datacopy.Extent // the blocks that the last extraction has found nowhere
	incomplete *incompleteBackup // see lastResort
	tolerant   bool              // it may go on without lost blocks
	staleMaps  []string          // see removeStaleMaps
}

// newRestorer returns a restorer for the working directory.
func newRestorer(postgres Postgres, layout Layout, report func(datacopy.Progress)) (*restorer, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	return &restorer{Postgres: postgres, Layout: layout, binary: binary, dir: dir, report: report}, nil
}

// partial reports whether most databases are left out.
func (j *restorer) partial() bool { return j.omits != nil }

// Name implements backup.Job.
func (Restore) Name() string { return "restore" }

// Run implements backup.Job.
func (r Restore) Run(ctx context.Context, report func(RestoreUpdate)) error {
	return r.restore(ctx, false, report)
}

func (r Restore) restore(ctx context.Context, unpromoted bool, report func(RestoreUpdate)) error {
	repository.RaiseMemoryLimit()
	j, err := newRestorer(r.Postgres, r.Layout, restoreProgress(report))
	if err != nil {
		return err
	}

	j.unpromoted = unpromoted
	j.followed = len(r.Standbys) > 0

	r.Target.Salvage = r.Target.Salvage && !r.Standby // which must equal its source
	var result RestoreUpdate
	note, err := j.fromEither(ctx, r.Goal, func() (err error) {
		if r.Standby {
			result, err = j.restoreStandby(ctx)
		} else {
			result, err = j.restoreToTarget(ctx, r.PostRestore)
		}
		return err
	})
	result.Reached += note
	report(result)
	return err
}

func (j *restorer) restoreStandby(ctx context.Context) (result RestoreUpdate, err error) {
	ctx, end := j.watch(ctx)
	defer func() { err = end(err) }()

	b, _, err := j.choose(nil)
	if err != nil {
		return result, err
	}

	result.Summary = b.Summary()
	result.Fetched, err = j.extract(ctx, b, j.dir, true)
	if err != nil {
		return result, err
	}
	return result, control.WriteDurable(filepath.Join(j.dir, "standby.signal"), nil)
}

func (j *restorer) restoreToTarget(ctx context.Context, h PostRestore) (result RestoreUpdate, err error) {
	ctx, end := j.watch(ctx)
	defer func() { err = end(err) }()

	r, err := j.prepare(ctx)
	if err != nil {
		return result, err
	}

	result.Summary = r.backup.Summary()
	j.knownDamage = r.backup.Damage
	result.Fetched, err = j.extract(ctx, r.backup, j.dir, false)
	if err != nil {
		return result, err
	}

	if j.unpromoted {
		result.Fork, err = j.replayUnpromoted(ctx, r)
		return result, err
	}
	result.Reached, err = j.replay(ctx, r, h)
	return result, err
}

// prepare plans the recovery, and removes what an earlier attempt has left in its way.
func (j *restorer) prepare(ctx context.Context) (route, error) {
	r, err := j.plan(ctx)
	if err != nil {
		return r, err
	}
	j.keptWAL = min(r.walSize(), disk.LeastWAL)
	return r, j.clearRelocated(r.stop.Edits)
}

// recover starts PostgreSQL on the base backup in pgdata, and waits until it has followed a route and is promoted. The
// caller must close the server. For the notes, see reviveDatabases.
func (j *restorer) recover(ctx context.Context, pgdata string, r route) (s *server, notes []string, err error) {
	j.report(datacopy.Progress{Step: StepReplay})
	if err := j.prepareEdits(pgdata, r.stop.Edits); err != nil {
		return nil, nil, err
	}
	s, err = j.startRecovery(ctx, pgdata, r)
	if err != nil {
		return nil, nil, err
	}

	if err := s.awaitPromotion(ctx); err != nil {
		s.close()
		return s, nil, err
	}
	notes, err = s.reviveDatabases(ctx, r.stop.Edits.Overwritten)
	if err != nil {
		s.close()
	}
	return s, notes, err
}

// replay recovers the base backup in j.dir along a route, hands it over, and describes the point that it has reached.
func (j *restorer) replay(ctx context.Context, r route, h PostRestore) (reached string, err error) {
	server, notes, err := j.recover(ctx, j.dir, r)
	if err != nil {
		return "", err
	}
	defer server.close()

	if err := server.retainWAL(ctx, h.Standbys); err != nil {
		return "", err
	}

	losses, err := j.settleLosses(ctx, server, j.dir)
	if err != nil {
		return "", err
	}
	j.knownDamage += losses
	notes, err = j.checkDatabases(ctx, server, r, notes)
	if err != nil {
		return "", err
	}
	if err := server.detach(ctx, h); err != nil {
		return "", err
	}
	if h.MaskFile != "" {
		masked, err := j.mask(ctx, server, h)
		if err != nil {
			return "", err
		}
		notes = append(masked, notes...)
	}

	reached, err = j.finish(ctx, server, j.dir, r, notes)
	if err != nil {
		return "", err
	}
	return reached + losses, j.removeStaleMaps()
}

// finish stops a server that has recovered pgdata, and describes the point that it has reached.
func (j *restorer) finish(ctx context.Context, server *server, pgdata string, r route, notes []string) (string, error) {
	if err := server.stop(ctx); err != nil {
		return "", err
	}

	end, err := j.finishRecovery(ctx, pgdata)
	if err := errors.Join(err, j.finishEdits(pgdata, r.stop.Edits)); err != nil {
		return "", err
	}
	if len(j.lost) == 0 {
		notes = append(notes, j.describeBadPacks()...)
	}
	return describeEnd(end, r.stop, server.commit, notes)
}

// describeEnd returns where a recovery has forked, or an error if that is not at its stop, which a copy lacks. logged
// is the time of the last commit according to PostgreSQL's log.
func describeEnd(fork model.TimelineSwitch, stop archive.Stop, logged string, notes []string) (string, error) {
	text := fmt.Sprintf("LSN %s on timeline %d", fork.End, fork.Timeline)
	switch {
	case stop.End != 0 && fork != model.TimelineSwitch{Timeline: stop.Timeline, End: stop.End}:
		return "", fmt.Errorf("recovery has ended at %s instead of LSN %s on timeline %d", text, stop.End, stop.Timeline)
	case !stop.LastCommit.IsZero():
		text += ", last commit at " + stop.LastCommit.Format(time.RFC3339Nano)
	case logged != "":
		text += ", last commit at " + logged
	default:
		text += ", with no commit since the backup began"
	}
	if len(notes) > 0 {
		text += fmt.Sprintf(" (%.400s)", strings.Join(notes, "; "))
	}
	return text, nil
}

func (j *restorer) checkVersion(b repository.Record) error {
	version, err := exec.Command(filepath.Join(j.Bin, "postgres"), "--version").Output()
	if err != nil {
		return err
	}

	major, _, _ := strings.Cut(b.Version, ".")
	if !strings.Contains(string(version), ") "+major+".") {
		return impossible(fmt.Errorf("backup %s needs PostgreSQL %s", b.ID, major))
	}
	return nil
}

func (j *restorer) runTool(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(j.Bin, name), args...)
	cmd.Env = append(os.Environ(), "PGOPTIONS="+session.ToolOptions+" -c client_min_messages=error")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %.500s", name, err, strings.Join(strings.Fields(string(output)), " "))
	}
	return nil
}

// recoverySettings returns what makes a config.Sandbox recover along a route.
func (j *restorer) recoverySettings(r route) map[string]string {
	settings := map[string]string{
		"hot_standby":     "off",
		"lc_messages":     "C",
		"log_timezone":    "UTC",
		"log_checkpoints": "off",
		"wal_log_hints":   "on",
		"wal_recycle":     "off",

		"checkpoint_completion_target": "0", // WAL is removed only at the end of a restartpoint
	}
	maps.Copy(settings, j.targetSettings(r))

	if j.partial() {
		settings["fsync"] = "off" // the data is thrown away
	} else if j.reflinked {
		settings["recovery_init_sync_method"] = "syncfs" // the files have only new metadata
	}
	return settings
}

// targetSettings returns the settings that make recovery follow a route.
func (j *restorer) targetSettings(r route) map[string]string {
	if r.stop.End == 0 { // all WAL is in pg_wal
		return map[string]string{"restore_command": "false", "recovery_target_timeline": "current"}
	}
	timeline := fmt.Sprint(r.wal.History.Parent().Timeline) // in decimal: a leading zero would mean octal
	from := []string{"--repository", j.AccessFile}
	if j.both != nil {
		from = []string{"--repository", j.both.accessFile, "--both"}
	}
	command := slices.Concat([]string{j.binary, "wal", "get"}, from,
		[]string{"--from", j.Path, "--timeline", timeline, "--last", r.wal.Segment(r.stop.End - 1)})
	return map[string]string{
		"restore_command":          config.ShellCommand(command...) + " %f %p",
		"recovery_target_timeline": timeline,
		"recovery_target_action":   "promote",
		// An exclusive target would need the next record, which may not be archived.
		"recovery_target_lsn":       r.stop.Start.String(),
		"recovery_target_inclusive": "on",
	}
}

// finishRecovery corrects the history of the timeline that recovery has created, and returns where it forked.
func (j *restorer) finishRecovery(ctx context.Context, pgdata string) (model.TimelineSwitch, error) {
	data, err := control.ReadControlData(ctx, j.Bin, pgdata)
	if err != nil {
		return model.TimelineSwitch{}, err
	}

	path := filepath.Join(pgdata, "pg_wal", wal.HistoryName(data.Timeline))
	text, err := os.ReadFile(path)
	h, parseErr := model.ParseHistory(string(text))
	if err := errors.Join(err, parseErr, os.RemoveAll(filepath.Join(pgdata, SpoolDir))); err != nil {
		return model.TimelineSwitch{}, err
	}

	h = reachedHistory(h)
	if j.followed {
		if err := blankHistories(filepath.Dir(path), h.Parent().Timeline, data.Timeline); err != nil {
			return model.TimelineSwitch{}, err
		}
	}

	text = nil
	for _, s := range h {
		text = fmt.Appendf(text, "%d\t%s\trestored by pgctl\n", s.Timeline, s.End)
	}
	return h.Parent(), errors.Join(control.WriteDurable(path, text), durable.SyncDirs(pgdata))
}

// reachedHistory removes the timelines that recovery did not reach. PostgreSQL names the target timeline as the parent
// even if it stopped on an ancestor, so that the switch points go backwards.
func reachedHistory(h model.TimelineHistory) model.TimelineHistory {
	end := h.Parent().End
	for i, s := range h {
		if s.End >= end {
			return append(h[:i:i], model.TimelineSwitch{Timeline: s.Timeline, End: end})
		}
	}
	return h
}

// CheckTablespaces returns an error if replaying the segment at path in pgdata would create a tablespace in a location
// that another data directory uses. Recovery would write into that one's files.
func CheckTablespaces(pgdata, path string) error {
	locations, err := archive.CreatedTablespaces(path, filepath.Join(pgdata, SpoolDir))
	if err != nil {
		return fmt.Errorf("look for new tablespaces: %v", err) // not %w: this is not the end of WAL
	}
	return checkLocations(pgdata, locations...)
}

// checkLocations returns CodeRefused if another data directory than dataDir has a tablespace in one of the locations.
func checkLocations(dataDir string, locations ...string) error {
	links, _ := filepath.Glob(filepath.Join(dataDir, pgdata.TablespaceDir, "*")) // well formed
	for _, location := range locations {
		entries, _ := os.ReadDir(location) // recovery reports a missing one
		used := slices.ContainsFunc(entries, func(e os.DirEntry) bool {
			return strings.HasPrefix(e.Name(), pgdata.AnyVersionPrefix)
		})
		own := slices.ContainsFunc(links, func(link string) bool {
			target, _ := os.Readlink(link)
			return target == location
		})
		if used && !own {
			return model.Errorf(model.CodeRefused,
				"the WAL creates a tablespace in %s, which may belong to another instance; "+
					"use a later backup, or restore on a host where that directory is empty", location)
		}
	}
	return nil
}
