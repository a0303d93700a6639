package backups

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	// goalInterval is how often the scheduler looks at the WAL of a cluster with a maxRestoreTime.
	goalInterval = 5 * time.Second
	// defaultGoalInterval is the same without one.
	defaultGoalInterval = 10 * time.Second
	// leastDefaultReplay, in seconds, is the predicted replay that no backup is taken for, without a maxRestoreTime.
	leastDefaultReplay = 20
	// minExtraPause is the shortest time between the end of any backup and an extra one.
	minExtraPause = time.Minute
	// minWALBudget, in seconds, exceeds the cost of the segments that a backup switches, so that none causes the next.
	minWALBudget = 2
	// budgetShare of the time for WAL is used, to allow for errors of the prediction.
	budgetShare = 0.75

	// The shortest times between any drill and one that only serves to measure.
	minDrillPause    = time.Hour
	failedDrillPause = 24 * time.Hour
)

// dueForGoal returns the kind of operation that maxRestoreTime or its default calls for now, or "".
func (v view) dueForGoal(r model.ClusterRepository) model.OperationKind {
	f := forecastOf(r, v.primary, v.live)
	if len(f.series.Backups) == 0 || f.series.Broken() != "" {
		return ""
	}

	// A restore may prefer an older backup to a doubtful one, but yet another would not change that.
	newest := f.series.Backups[len(f.series.Backups)-1]
	switch {
	case r.Spec.MaxRestoreTime == 0:
		if f.replayDominates(newest, r.State.Last[model.OpBackup], v.now) {
			return model.OpBackup
		}
	case !f.predict(newest, f.series.Archived.LSN).Measured && mayMeasure(r.State, v.now):
		return model.OpDrill
	case f.needsBackup(newest, r.Spec.MaxRestoreTime, r.State.Last[model.OpBackup], v.now):
		return model.OpBackup
	}
	return ""
}

// replayDominates reports whether a restore would spend more time on the WAL since newest than on the data, and another
// backup may begin.
func (f forecast) replayDominates(newest model.BaseBackup, last model.BackupOutcome, now time.Time) bool {
	current := f.predict(newest, f.series.Archived.LSN)
	budget := max(current.BaseSeconds, leastDefaultReplay)
	_, isOver := f.pauseAfter(newest, last, budget, now)
	return isOver && current.WALSeconds() > budget
}

// startByDefault starts an extra backup that no manifest has asked for, unless its host is taking one. turn keeps the
// clusters from deciding that at the same time.
func (s Scheduler) startByDefault(ctx context.Context, op model.Operation, turn *sync.Mutex) error {
	turn.Lock()
	defer turn.Unlock()
	if hostTakesExtra(s.Store.State(), op.Instance) {
		return nil
	}
	_, err := operations.Start(ctx, s.Store, op)
	return err
}

// hostTakesExtra reports whether the host of an instance is taking an extra backup, of any cluster.
func hostTakesExtra(state *fsm.State, instance string) bool {
	own, _ := state.Instance(instance)
	return slices.ContainsFunc(state.ActiveOperations(), func(op model.Operation) bool {
		other, _ := state.Instance(op.Instance)
		return op.Mode == model.ModeExtra && other.Host == own.Host
	})
}

// mayMeasure reports whether the last drill is long enough ago for an unscheduled one.
func mayMeasure(s model.BackupState, now time.Time) bool {
	last := s.Last[model.OpDrill]
	pause := max(minDrillPause, 10*last.Duration())
	if s.Verified == nil || !s.Verified.Finished.Equal(last.Finished) { // it has failed or was canceled
		pause = max(pause, failedDrillPause)
	}
	return now.Sub(last.Finished) >= pause
}

// needsBackup reports whether a backup must begin now to be complete before the WAL since newest breaks the goal.
func (f forecast) needsBackup(
	newest model.BaseBackup, goal time.Duration, last model.BackupOutcome, now time.Time,
) bool {
	current := f.predict(newest, f.series.Archived.LSN)
	budget := walBudget(goal, current.BaseSeconds)
	pause, isOver := f.pauseAfter(newest, last, budget, now)
	if !isOver {
		return false
	}

	age := max(pause, now.Sub(repository.Began(newest.ID)))
	growth := (last.Duration() + maxSampleInterval + goalInterval).Seconds() / age.Seconds()
	return current.WALSeconds()*(1+growth) > budgetShare*budget
}

// pauseAfter returns the time from the last backup to an extra one, and whether it is over. Such backups take at most
// half of the time, or a fifth if they cannot keep the replay within a budget of seconds.
func (f forecast) pauseAfter(
	newest model.BaseBackup, last model.BackupOutcome, budget float64, now time.Time,
) (pause time.Duration, isOver bool) {
	pause = max(minExtraPause, last.Duration())
	if isRareFullRead(f.series.Backups) {
		pause = minExtraPause
	} else if f.predict(newest, newest.End).WALSeconds() > budget {
		pause *= 4
	}
	return pause, last.Retry.IsZero() && now.Sub(last.Finished) >= pause
}

// isRareFullRead reports whether the newest backup has read everything, unlike the one before. Its duration then says
// nothing about the next.
func isRareFullRead(backups []model.BaseBackup) bool {
	n := len(backups)
	return backups[n-1].FullReadReason != "" && (n == 1 || backups[n-2].FullReadReason == "")
}

// walBudget returns the seconds that WAL may add to those for the data. If the goal is out of reach, it may double
// them.
func walBudget(goal time.Duration, base float64) float64 {
	if base >= goal.Seconds() {
		return max(base, minWALBudget)
	}
	return max(goal.Seconds()-base, goal.Seconds()/10, minWALBudget)
}
