package backups

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	pollInterval    = 500 * time.Millisecond
	defaultSchedule = "0 1 * * *"
	// maxScheduleDelay is the longest time between two decisions, because the wall clock may be set.
	maxScheduleDelay = time.Minute
	// abandonAfter is how long an instance may be silent before its work is taken from it.
	abandonAfter = 30 * time.Second
	// maxLag is how many bytes a standby may lag and still be backed up.
	maxLag = 64 << 20
	// suspectInterval is how often the heartbeats are searched for an instance whose backup can replace a suspect one.
	suspectInterval = 2 * time.Second
)

// scheduledKinds begins with the most important.
var scheduledKinds = []model.OperationKind{model.OpBackup, model.OpDump, model.OpDrill}

// Scheduler starts the operations that are due, and assigns operations to instances.
type Scheduler struct {
	Store      fsm.Store
	LiveStatus func(cluster string) []api.LiveStatus
}

// Controller returns the leader controller, which has a key for each cluster with a repository or with backup work.
func (s Scheduler) Controller() service.Controller {
	var extras sync.Mutex
	return service.Controller{
		Name: "backup-schedule", New: func(key service.Key) service.Step { return s.newStep(key, &extras) },
		Topics: []fsm.Topic{
			fsm.ClustersTopic, fsm.BackupsTopic, fsm.OperationsTopic, fsm.SettingsTopic,
		},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			restores := service.Keys{} // by source
			settingsChanged := state.Changed(fsm.SettingsTopic)
			for c := range state.Clusters() {
				key := service.Key{Cluster: c.Name}
				for _, r := range c.Repositories() {
					keys[key] = max(keys[key], c.Revision, r.State.Revision, settingsChanged)
				}
				if isRestoring(state, &c) {
					source := service.Key{Cluster: c.Status.Data.Origin.Clone.Cluster}
					restores[source] = max(restores[source], c.Revision)
				}
			}

			for source, revision := range restores {
				if keys[source] != 0 {
					keys[source] = max(keys[source], revision)
				}
			}

			for _, op := range ownOperations(state.ActiveOperations()) {
				key := service.Key{Cluster: op.Cluster}
				keys[key] = max(keys[key], op.Revision)
			}
			return keys
		},
	}
}

func (s Scheduler) newStep(key service.Key, extras *sync.Mutex) service.Step {
	started := time.Now()
	return func(ctx context.Context) (time.Duration, error) {
		state := s.Store.State()
		c, _ := state.Cluster(key.Cluster)
		l, _ := state.Leadership(key.Cluster)
		v := view{
			primary:    l.Primary,
			cluster:    &c,
			operations: state.ActiveOperationsOf(key.Cluster),
			live:       s.LiveStatus(key.Cluster),
			now:        time.Now(),
			observing:  time.Since(started),
			damaged:    map[string]bool{},

			keysChanged: map[model.RepositoryName]time.Time{},
		}
		for _, r := range c.Repositories() {
			series, _ := c.SeriesEntry(r, l.SystemID) // it is complete even if the series has not begun
			v.keysChanged[r.Name] = keysSince(state, series)
		}
		for i := range state.Instances(key.Cluster) {
			v.damaged[i.Name] = i.Damaged()
		}
		v.dumpSchedule = dumpScheduleOf(&c, state.SettingValue)

		news, err := storeLastWords(ctx, s.Store, &c, v.live)
		if !news {
			news, err = storeHolds(ctx, s.Store, state, &c)
		}
		if !news {
			news, err = dropFormerKeys(ctx, s.Store, state, &c)
		}
		if news {
			return pollInterval, err
		}

		op, again := v.decide()
		// A restore or a change of repository may be waiting for such news.
		flushing := func(r model.ClusterRepository) bool { return r.State.FlushWanted > r.State.Flushed }
		if len(restoringFrom(state, c.Name)) > 0 || (isRunning(&c) && slices.ContainsFunc(c.Repositories(), flushing)) {
			again = min(again, pollInterval)
		}

		switch stored, _ := state.Operation(op.ID); {
		case op.Kind == "":
		case op.ID == 0 && op.Mode == model.ModeExtra && c.Spec.Backup.MaxRestoreTime == 0:
			err = s.startByDefault(ctx, op, extras)
		case op.ID == 0:
			_, err = operations.Start(ctx, s.Store, op)
		case stored.Instance != "" && (op.Instance == "" || op.Phase == model.OpFailed):
			err = record(ctx, s.Store, "", op, c.Repository(op.Repository).State)
		default:
			err = operations.Update(ctx, s.Store, op)
		}
		return again, err
	}
}

// view is the input of the scheduler's decision about one cluster.
type view struct {
	cluster    *model.Cluster
	primary    model.Incarnation
	operations []model.Operation // the active ones
	live       []api.LiveStatus
	now        time.Time
	observing  time.Duration // how long this Raft leader has been receiving heartbeats

	damaged      map[string]bool                    // by instance name
	dumpSchedule string                             // empty without logical backups
	keysChanged  map[model.RepositoryName]time.Time // see keyChange.since
}

// decide returns an operation to start or update, or the zero value, and when to decide again at the latest. It polls
// while it depends on heartbeats.
func (v view) decide() (op model.Operation, again time.Duration) {
	own := ownOperations(v.operations)
	if len(own) == 0 {
		return v.decideStart()
	}

	op = own[0] // the others wait for it
	r := v.cluster.Repository(op.Repository)
	silentFor := func(d time.Duration) bool {
		return v.observing > d && !slices.ContainsFunc(v.live, func(l api.LiveStatus) bool {
			return l.Instance == op.Instance && l.AgeMs < d.Milliseconds()
		})
	}
	switch {
	case op.Queued():
	case !r.Spec.Enabled():
		return op.Cancel("the cluster no longer has a repository"), pollInterval
	case !isRunning(v.cluster):
		return op.Cancel("the cluster was stopped"), pollInterval
	case needsSetAside(r.State) && op.Kind != model.OpDump:
		return op.Fail(checkSoleWriter(v.cluster.Name, r)), pollInterval
	case r.State.Foreign != nil && op.Kind != model.OpDump && op.Instance == "": // it is about to be set aside
	case op.Instance == "":
		op.Instance = v.assign(r, op)
		if op.Instance == "" {
			op.Step = cmp.Or(op.Step, "waiting for a primary")
		}
		return op, pollInterval
	case silentFor(abandonAfter):
		return interrupt(op, op.Instance+" is unreachable"), pollInterval
	case silentFor(abandonAfter / 6):
		return op.Await(model.WaitCluster, "waits for %s, which is unreachable", op.Instance), pollInterval
	}
	return model.Operation{}, pollInterval
}

// decideStart returns the operation that is due in the first repository which has one. Work for the time of a restore
// comes last, so that it starves no schedule.
func (v view) decideStart() (op model.Operation, again time.Duration) {
	again = maxScheduleDelay
	for _, r := range v.cluster.Repositories() {
		due, delay := v.dueIn(r)
		again = min(again, delay)
		if due.Kind != "" {
			return due, again
		}
	}

	first := v.cluster.Repository(model.FirstRepository)
	if !first.Spec.Enabled() || !isRunning(v.cluster) {
		return op, again
	}
	if kind := v.dueForGoal(first); kind != "" {
		op = v.start(first, kind, kind == model.OpBackup)
	}
	if first.Spec.MaxRestoreTime == 0 {
		return op, min(again, defaultGoalInterval)
	}
	return op, min(again, goalInterval)
}

// dueIn returns the most important operation that the schedules of r call for.
func (v view) dueIn(r model.ClusterRepository) (op model.Operation, again time.Duration) {
	again = maxScheduleDelay
	if r.State.NewestTrust().Suspect() {
		again = suspectInterval
	}

	for _, kind := range scheduledKinds {
		due, scheduled := v.nextTime(r, kind)
		if !scheduled || !isRunning(v.cluster) {
			continue
		}
		if due.After(v.now) {
			again = min(again, due.Sub(v.now))
			continue
		}

		return v.start(r, kind, kind == model.OpBackup && v.repeatsExtra(r)), pollInterval
	}
	return op, again
}

// repeatsExtra reports whether a backup is due only because an extra one has failed or was canceled.
func (v view) repeatsExtra(r model.ClusterRepository) bool {
	regular := r.State.Last[model.OpBackup].Regular
	if regular.IsZero() || v.needsBackup(r) {
		return false
	}
	due, err := manifest.NextTime(cmp.Or(r.Spec.Schedule, defaultSchedule), regular)
	return err == nil && due.After(v.now)
}

// needsBackup reports whether the newest backup in r does not lead to the present, or is suspect while the next would
// be sound.
func (v view) needsBackup(r model.ClusterRepository) bool {
	if r.Series().Broken() != "" {
		return true
	}

	next := v.chooseInstance(r, model.Operation{Kind: model.OpBackup})
	return slices.ContainsFunc(v.live, func(l api.LiveStatus) bool {
		return l.Instance == next && !v.damaged[next] && r.State.CanReplaceSuspect(l.Incarnation, v.now)
	})
}

// start returns a new operation with its instance, or the zero value if it must wait.
func (v view) start(r model.ClusterRepository, kind model.OperationKind, extra bool) model.Operation {
	op := model.Operation{Cluster: v.cluster.Name, Kind: kind, Repository: r.Name}
	if extra {
		op.Mode = model.ModeExtra
	}
	op.Instance = v.chooseInstance(r, op)

	mustWait := func(o model.Operation) bool { return o.Active() && kind.During(o.Kind) != model.AdmitAlongside }
	isBusy := slices.ContainsFunc(v.operations, mustWait) || v.cluster.CheckNoOwnerChange() != nil
	isContested := r.State.Foreign != nil && kind != model.OpDump
	if op.Instance == "" || v.mayNotArchive(r) || isBusy || isContested {
		return model.Operation{}
	}
	return op
}

// mayNotArchive reports whether the primary needs a restart to begin archiving, or has yet to find that out. A backup
// would copy all data, and then fail for lack of its WAL.
func (v view) mayNotArchive(r model.ClusterRepository) bool {
	isFirst := len(r.State.Last) == 0
	return slices.ContainsFunc(v.live, func(l api.LiveStatus) bool {
		// The revision is 0 while the spec's SQL fails, which must not prevent a backup.
		applying := l.AppliedRevision > 0 && l.AppliedRevision < v.cluster.Revision && l.SpecError == ""
		return l.Current().Role == api.RolePrimary &&
			((isFirst && applying) || slices.Contains(l.PendingRestart, "archive_mode"))
	})
}

func isRunning(c *model.Cluster) bool {
	return c.Deleted == nil && c.Spec.Instances > 0 && !c.IsHalted()
}

// dumpScheduleOf returns the schedule of a cluster's logical backups, or "" if it has none.
func dumpScheduleOf(c *model.Cluster, lookup settings.Lookup) string {
	if !c.Spec.LogicalBackup.Enabled {
		return ""
	}
	return cmp.Or(c.Spec.LogicalBackup.Schedule, dumpSchedule.Get(lookup))
}

// nextRuns returns when each schedule of each repository is due.
func (v view) nextRuns() (runs []api.NextRun) {
	for _, r := range v.cluster.Repositories() {
		for _, kind := range scheduledKinds {
			if due, scheduled := v.nextTime(r, kind); scheduled && isRunning(v.cluster) {
				runs = append(runs, api.NewNextRun(kind, r.Name, due, v.now))
			}
		}
	}
	return runs
}

// nextTime returns when a kind of operation is due, or false if it has no schedule. Missed times count as one.
func (v view) nextTime(r model.ClusterRepository, kind model.OperationKind) (due time.Time, scheduled bool) {
	state := r.State
	spec := r.Spec
	last := state.Last[kind]
	schedule := cmp.Or(spec.Schedule, defaultSchedule)
	switch {
	case kind == model.OpDump && r.Name != model.FirstRepository:
		return due, false
	case kind == model.OpDump:
		schedule = v.dumpSchedule
	case kind == model.OpDrill && len(state.Backups) == 0:
		return due, false
	case kind == model.OpDrill && last.Error != "":
		schedule = spec.VerifySchedule
	case kind == model.OpDrill && len(state.Backups) == 1: // the first backup is proven at once
		schedule = spec.VerifySchedule
		last = model.BackupOutcome{Finished: last.Finished}
	case kind == model.OpDrill:
		schedule = spec.VerifySchedule
		last = model.BackupOutcome{Finished: cmp.Or(last.Finished, state.Backups[0].Finished)}
	}
	if schedule == "" || last.Finished.IsZero() {
		return v.now, schedule != ""
	}

	if kind == model.OpBackup && last.Retry.IsZero() && v.needsBackup(r) {
		// The pause keeps a repository that loses files from being busy with backups all the time.
		last.Retry = last.Finished.Add(max(firstRetry, last.Duration()))
	}
	due, err := manifest.NextTime(schedule, cmp.Or(last.Regular, last.Finished))
	if !last.Retry.IsZero() && (err != nil || last.Retry.Before(due)) {
		return last.Retry, true
	}
	return due, err == nil
}

// chooseInstance returns a current, undamaged standby, or else the primary. It returns "" while there is no primary, or
// an upgrade is stopping it.
//
// The first backup comes from the primary, and so does the one after a failure or a gap: a standby's begins at its last
// restartpoint, which may precede the archived WAL. So does the dump after a conflict with recovery, but after no other
// failure. An instance whose blocks have failed their last drill is backed up only if no other can be.
// An extra backup comes from the primary too, or the WAL since that restartpoint would remain to be replayed. So
// does the first after a change of the key or the team, or its WAL would need the former key.
func (v view) chooseInstance(r model.ClusterRepository, op model.Operation) string {
	kind := op.Kind
	var bad map[string]time.Time
	if kind == model.OpBackup {
		bad = badSources(v.cluster, v.live)
	}

	var primary, standby string
	for _, l := range v.live {
		l = l.Current()
		switch {
		case !l.Open, v.cluster.Status.Upgrade.Exclusive():
		case l.Role == api.RolePrimary:
			primary = l.Instance
		case l.RepositoryFaultOf(r.Name) != "":
		case v.damaged[l.Instance]:
		case l.Streaming && l.LagBytes != nil && *l.LagBytes < maxLag && v.cluster.Spec.Tags[l.Instance].Delay == 0:
			if standby == "" || cmp.Or(bad[standby].Compare(bad[l.Instance]), cmp.Compare(l.Instance, standby)) > 0 {
				standby = l.Instance
			}
		}
	}

	state := r.State
	needsPrimary := len(state.Backups) == 0 || state.Last[model.OpBackup].Error != "" ||
		r.Series().Broken() != "" || drillFoundDamage(state) || op.Mode == model.ModeExtra || v.isFirstWithKey(r)
	hadConflict := kind == model.OpDump && slices.Contains(state.Last[kind].Reasons, model.ErrRecoveryConflict)
	switch order := bad[primary].Compare(bad[standby]); {
	case primary == "" || standby == "":
		return primary
	case v.damaged[primary] || order > 0:
		return standby
	case order < 0 || (kind == model.OpBackup && needsPrimary) || hadConflict:
		return primary
	}
	return standby
}

// isFirstWithKey reports whether r has a key, and no backup that has begun since that may have changed.
func (v view) isFirstWithKey(r model.ClusterRepository) bool {
	isLater := func(b model.BaseBackup) bool { return repository.Began(b.ID).After(v.keysChanged[r.Name]) }
	return r.Spec.Repository.Encrypted() && !slices.ContainsFunc(r.State.Backups, isLater)
}
