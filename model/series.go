package model

import "time"

// RecoveryPoint is a position in WAL together with a time: every commit up to Time lies before LSN, in the history of
// Timeline. The zero value means unknown.
type RecoveryPoint struct {
	Time     time.Time `json:"time"`
	Timeline Timeline  `json:"timeline"`
	LSN      LSN       `json:"lsn"`
}

// ArchiveGap is WAL that a repository lacks or cannot return, although later WAL was archived.
type ArchiveGap struct {
	After  RecoveryPoint `json:"after"`  // the last point before it that can be restored
	Until  LSN           `json:"until"`  // where readable WAL continues
	Reason string        `json:"reason"` // such as "000000010000000000000005 is missing"
}

// RecoveryWindow is a period in which every moment can be restored: a backup that ended at Start is followed by
// continuous WAL up to End.
type RecoveryWindow struct {
	Start RecoveryPoint `json:"start"`
	End   RecoveryPoint `json:"end"`
}

// Covers reports whether the time or LSN of a target lies in w. The target must have one of them.
func (w RecoveryWindow) Covers(target Clone) bool {
	if target.LSN != 0 {
		return w.Start.LSN <= target.LSN && target.LSN <= w.End.LSN
	}
	return !target.Time.Before(w.Start.Time) && !target.Time.After(w.End.Time)
}

// Series is one directory of a repository: the backups and WAL of a cluster from its creation, a restore in place, a
// major upgrade or a change of repository until the next of these.
type Series struct {
	UID        string     `json:"uid"`     // see Cluster.UID
	Version    int        `json:"version"` // PostgreSQL major version
	Repository Repository `json:"repository"`

	Backups  []BaseBackup  `json:"backups,omitempty"` // oldest first
	Gaps     []ArchiveGap  `json:"gaps,omitempty"`    // oldest first
	Archived RecoveryPoint `json:"archived,omitzero"` // how far the archive is known to reach
}

// Series returns the series that the cluster is writing to, given its system identifier.
func (c *Cluster) Series(systemID string) Series {
	state := c.BackupState()
	return Series{
		UID: c.UID(systemID), Version: c.Spec.Version, Repository: c.Spec.Backup.Repository,
		Backups: state.Backups, Gaps: state.Gaps, Archived: state.Archived,
	}
}

// Windows returns the recovery windows of s, oldest first. There are several only if its archive has gaps.
func (s Series) Windows() (windows []RecoveryWindow) {
	for _, b := range s.Backups {
		w := RecoveryWindow{Start: RecoveryPoint{Time: b.Finished, Timeline: b.Timeline, LSN: b.End}, End: s.Archived}
		consistent := true
		for _, gap := range s.Gaps {
			if gap.Until > b.Start {
				w.End, consistent = gap.After, gap.After.LSN >= b.End
				break
			}
		}
		if w.End.LSN < w.Start.LSN || w.End.Time.Before(w.Start.Time) {
			w.End = w.Start // a backup is listed only once its own WAL is archived
		}
		switch n := len(windows); {
		case !consistent:
		case n > 0 && w.Start.LSN <= windows[n-1].End.LSN:
			if w.End.Time.After(windows[n-1].End.Time) {
				windows[n-1].End = w.End
			}
		default:
			windows = append(windows, w)
		}
	}
	return windows
}
