package backups

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	pollInterval    = 500 * time.Millisecond
	defaultSchedule = "0 1 * * *"
	firstRetry      = 10 * time.Second // after a failed backup; doubles up to lastRetry
	lastRetry       = time.Hour
	// abandonAfter is how long an instance may be silent before its task is given up.
	abandonAfter = 30 * time.Second
	// maxLag is how many bytes a standby may lag and still be backed up.
	maxLag = 64 << 20
)

// Scheduler is the leader controller that creates the tasks that are due and assigns tasks to instances.
type Scheduler struct {
	Store      *raftstore.Store
	LiveStatus func(cluster string) []api.LiveStatus
}

// Run schedules until ctx is done.
func (s *Scheduler) Run(ctx context.Context) error {
	started := time.Now()
	for clock.Sleep(ctx, pollInterval) == nil {
		state := s.Store.State()
		var errs error
		for c := range state.Clusters() {
			if !c.Spec.Backup.Enabled() {
				continue
			}
			v := view{cluster: &c, live: s.LiveStatus(c.Name), now: time.Now(), observing: time.Since(started)}
			if logical := c.Spec.LogicalBackup; logical.Enabled {
				v.dumpSchedule = cmp.Or(logical.Schedule, dumpSchedule.Get(state.SettingValue))
			}
			if next, changed := v.decide(); changed {
				_, err := s.Store.Apply(ctx, raftstore.SetBackups{Cluster: c.Name, State: next})
				if model.CodeOf(err) != model.CodeConflict {
					errs = errors.Join(errs, err)
				}
			}
		}
		if errs != nil {
			return errs
		}
	}
	return nil
}

// view is the input of the scheduler's decision about one cluster.
type view struct {
	cluster   *model.Cluster
	live      []api.LiveStatus
	now       time.Time
	observing time.Duration // how long this Raft leader has been receiving heartbeats

	dumpSchedule string // empty without logical backups
}

// decide returns the cluster's next backup state, and whether it differs.
func (v view) decide() (model.BackupState, bool) {
	state := v.cluster.BackupState()
	if state.Task == nil {
		if action := v.dueAction(); action != "" && v.chooseInstance(action) != "" && !v.mayNotArchive() {
			state.Task = newTask(state, action, "")
			state.Task.Instance = v.chooseInstance(action)
		}
		return state, state.Task != nil
	}
	task := *state.Task
	heard := slices.ContainsFunc(v.live, func(l api.LiveStatus) bool {
		return l.Instance == task.Instance && l.AgeMs < abandonAfter.Milliseconds()
	})
	switch {
	case !isRunning(v.cluster):
		task.Error = "the cluster was stopped"
	case task.Instance == "":
		task.Instance = v.chooseInstance(task.Action)
		state.Task = &task
		return state, task.Instance != ""
	case !heard && v.observing > abandonAfter:
		task.Error = task.Instance + " is unreachable"
	default:
		return state, false
	}
	return endTask(state, task, v.now), true
}

// mayNotArchive reports whether the primary needs a restart to begin archiving, or has yet to find that out. A backup
// would copy all data, and then fail for lack of its WAL.
func (v view) mayNotArchive() bool {
	isFirst := len(v.cluster.BackupState().Ended) == 0
	return slices.ContainsFunc(v.live, func(l api.LiveStatus) bool {
		// The revision is 0 while the spec's SQL fails, which must not prevent a backup.
		applying := l.AppliedRevision > 0 && l.AppliedRevision < v.cluster.Revision && l.SpecError == ""
		return l.Current().Role == api.RolePrimary &&
			(isFirst && applying || slices.Contains(l.PendingRestart, "archive_mode"))
	})
}

func isRunning(c *model.Cluster) bool {
	return c.Deleted == nil && c.Spec.Instances > 0 && !c.Restore.Stops()
}

// dueAction returns the action that the schedules call for, or "". Times that were missed count as one.
func (v view) dueAction() model.BackupAction {
	state, spec := v.cluster.BackupState(), v.cluster.Spec.Backup
	isDue := func(schedule string, last time.Time) bool {
		next, err := manifest.NextTime(schedule, last)
		return err == nil && !next.After(v.now)
	}
	needs := func(action model.BackupAction, schedule string) bool {
		last := state.Last(action)
		retry := min(firstRetry<<min(max(last.Failures-1, 0), 10), lastRetry)
		return last.Finished.IsZero() || isDue(schedule, last.Finished) ||
			last.Error != "" && v.now.Sub(last.Finished) > retry
	}
	switch {
	case !isRunning(v.cluster):
		return ""
	case needs(model.BackupCreate, cmp.Or(spec.Schedule, defaultSchedule)):
		return model.BackupCreate
	case v.dumpSchedule != "" && needs(model.BackupDump, v.dumpSchedule):
		return model.BackupDump
	case spec.VerifySchedule == "" || len(state.Backups) == 0:
		return ""
	case isDue(spec.VerifySchedule, cmp.Or(state.Last(model.BackupVerify).Finished, state.Backups[0].Finished)):
		return model.BackupVerify
	}
	return ""
}

// chooseInstance returns a current standby, or else the primary. It returns "" while there is no primary.
//
// The first backup comes from the primary, and so does the one after a failure: a standby's begins at its last
// restartpoint, which may precede the archived WAL. So does the dump after a failure, which on a standby is usually a
// conflict with recovery.
func (v view) chooseInstance(action model.BackupAction) string {
	var primary, standby string
	for _, l := range v.live {
		switch l = l.Current(); {
		case !l.Open:
		case l.Role == api.RolePrimary:
			primary = l.Instance
		case l.Streaming && l.LagBytes != nil && *l.LagBytes < maxLag && v.cluster.Spec.Tags[l.Instance].Delay == 0:
			standby = max(standby, l.Instance)
		}
	}
	state := v.cluster.BackupState()
	needsPrimary := len(state.Backups) == 0 || state.Last(model.BackupCreate).Error != ""
	dumpFailed := action == model.BackupDump && state.Last(action).Error != ""
	if primary == "" || action == model.BackupCreate && needsPrimary || dumpFailed {
		return primary
	}
	return cmp.Or(standby, primary)
}

func newTask(state model.BackupState, action model.BackupAction, backup string) *model.BackupTask {
	return &model.BackupTask{ID: state.Revision + 1, Action: action, Backup: backup}
}

// endTask records the outcome of the current task.
func endTask(state model.BackupState, task model.BackupTask, now time.Time) model.BackupState {
	task.Finished, task.Progress = now.UTC(), ""
	if task.Error != "" {
		task.Failures = state.Last(task.Action).Failures + 1
	} else if task.Action == model.BackupVerify {
		state.Verified = &task
	}
	sameAction := func(t model.BackupTask) bool { return t.Action == task.Action }
	others := slices.DeleteFunc(slices.Clone(state.Ended), sameAction)
	state.Task, state.Ended = nil, append(others, task)
	return state
}
