package backups

import (
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
)

const (
	// goalInterval is how often the scheduler looks at the WAL of a cluster with a maxRestoreTime.
	goalInterval = 5 * time.Second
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

// dueForGoal returns the kind of operation that maxRestoreTime calls for now, or "".
func (v view) dueForGoal(r model.ClusterRepository) model.OperationKind {
	f := forecastOf(r, v.primary, v.live)
	if len(f.series.Backups) == 0 || f.series.Broken() != "" {
		return ""
	}

	// A restore may prefer an older backup to a doubtful one, but yet another would not change that.
	newest := f.series.Backups[len(f.series.Backups)-1]
	switch {
	case !f.predict(newest, f.series.Archived.LSN).Measured && mayMeasure(r.State, v.now):
		return model.OpDrill
	case f.needsBackup(newest, r.Spec.MaxRestoreTime, r.State.Last[model.OpBackup], v.now):
		return model.OpBackup
	}
	return ""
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

// needsBackup reports whether a backup must begin now to be complete before the WAL since newest breaks the goal. Such
// backups take at most half of the time, or a fifth if they cannot keep up.
func (f forecast) needsBackup(
	newest model.BaseBackup, goal time.Duration, last model.BackupOutcome, now time.Time,
) bool {
	current := f.predict(newest, f.series.Archived.LSN)
	atBest := f.predict(newest, newest.End)
	budget := walBudget(goal, current.BaseSeconds)

	pause := max(minExtraPause, last.Duration())
	if isRareFullRead(f.series.Backups) {
		pause = minExtraPause
	} else if atBest.WALSeconds() > budget {
		pause *= 4
	}
	if !last.Retry.IsZero() || now.Sub(last.Finished) < pause {
		return false
	}

	age := max(pause, now.Sub(repository.Began(newest.ID)))
	growth := (last.Duration() + maxSampleInterval + goalInterval).Seconds() / age.Seconds()
	return current.WALSeconds()*(1+growth) > budgetShare*budget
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
