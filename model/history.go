package model

import "time"

// SeriesEnd is the reason why a cluster no longer writes to a series.
type SeriesEnd string

// The reasons for the end of a series.
const (
	EndedByRestore    SeriesEnd = "restore"    // in place
	EndedByUndo       SeriesEnd = "undo"       // of a restore in place
	EndedByUpgrade    SeriesEnd = "upgrade"    // to another major version
	EndedByRollback   SeriesEnd = "rollback"   // of an upgrade
	EndedByCutover    SeriesEnd = "cutover"    // of an online upgrade, or of its rollback
	EndedByRepository SeriesEnd = "repository" // which was changed or removed
	EndedByPurge      SeriesEnd = "purge"      // of the deleted cluster
	EndedByRelease    SeriesEnd = "release"    // of the cluster to another owner
	EndedByLoss       SeriesEnd = "loss"       // of the installation
	// EndedBySetAside marks a series that is not in the past of the cluster's data; see Branch. It is restored only by
	// name, and deleted only on request.
	EndedBySetAside SeriesEnd = "set-aside"
)

// Describe returns a phrase such as "a major upgrade", or "" for a series that has not ended.
func (e SeriesEnd) Describe() string {
	return map[SeriesEnd]string{
		EndedByRestore:    "a restore in place",
		EndedByUndo:       "the undoing of a restore",
		EndedByUpgrade:    "a major upgrade",
		EndedByRollback:   "the rollback of an upgrade",
		EndedByRepository: "a change of repository",
		EndedByPurge:      "the purge of the cluster",
		EndedByRelease:    "the release of the cluster",
		EndedByLoss:       "the loss of the installation",
		EndedByCutover:    "a cutover",
		EndedBySetAside:   "it was set aside",
	}[e]
}

// SeriesEntry is a series in the history of a cluster. A history belongs to a name and team, and outlives the cluster.
type SeriesEntry struct {
	Series
	Cluster   string    `json:"cluster"`
	ClusterID ClusterID `json:"clusterID,omitempty"` // of the cluster that wrote it
	Team      string    `json:"team,omitempty"`      // also owns the secrets of Repository
	OSUser    OSUser    `json:"osUser,omitempty"`    // owns the files, if Repository is a directory
	Dumps     []Dump    `json:"dumps,omitempty"`     // oldest first

	// Spec and Tuned are the cluster's at the end of the series. They define a copy that needs an older version or whose
	// source is purged, and the retention of a purged cluster's backups.
	Spec  ClusterSpec       `json:"spec"`
	Tuned map[string]string `json:"tuned,omitempty"`

	// The rest is zero for the series that the cluster is writing to.
	Ended    time.Time `json:"ended,omitzero"`
	EndedBy  SeriesEnd `json:"endedBy,omitempty"`
	Complete bool      `json:"complete,omitempty"` // its primary had stopped, and all WAL up to then is archived
	Added    time.Time `json:"added,omitzero"`     // when it was recovered from another installation
	Expiry   *Expiry   `json:"expiry,omitempty"`   // non-nil while expired files remain to be deleted
	Revision uint64    `json:"revision,omitempty"` // store index of the last change, for compare-and-set
}

// Expiry names the files of an earlier series that are no longer listed, and must be deleted from its repository.
type Expiry struct {
	Through string   `json:"through,omitempty"` // the ID of the newest base backup that has expired
	Spared  []string `json:"spared,omitempty"`  // IDs of base backups up to Through that stay, without the later WAL
	Dumps   []string `json:"dumps,omitempty"`   // IDs of logical backups
	Error   string   `json:"error,omitempty"`   // why the last attempt has failed
}

// Current reports whether the cluster is writing to the series, or will once it runs.
func (e SeriesEntry) Current() bool { return e.EndedBy == "" }

// IsSetAside reports whether the series has EndedBySetAside.
func (e SeriesEntry) IsSetAside() bool { return e.EndedBy == EndedBySetAside }

// Path returns the directory of the series in its repository.
func (e SeriesEntry) Path() string { return e.Cluster + "/" + e.UID }

// SameLocation reports whether two repositories are in the same place, whichever secrets open them.
func (r Repository) SameLocation(other Repository) bool {
	return r.Location() == other.Location()
}

// SeriesEntry returns the series that the cluster is writing to in r, given its system identifier. It returns false if
// r is not enabled, or if the cluster has no data yet or is a standby cluster.
func (c *Cluster) SeriesEntry(r ClusterRepository, systemID string) (SeriesEntry, bool) {
	entry := SeriesEntry{
		Series:    c.Series(r, systemID),
		Cluster:   BaseName(c.Name),
		ClusterID: c.ID,
		Team:      c.Team,
		OSUser:    c.Status.OSUser,
		Dumps:     r.State.Dumps,
		Spec:      c.Spec,
		Tuned:     c.Status.Tuned,
	}
	return entry, r.Spec.Enabled() && systemID != "" && !c.Spec.Standby.Enabled()
}

// GapAfter returns the gap that ends a window of e, or false if the window extends to the end of the archive.
func (e SeriesEntry) GapAfter(w RecoveryWindow) (ArchiveGap, bool) {
	for _, gap := range e.Gaps {
		if gap.Until > w.End.LSN {
			return gap, true
		}
	}
	return ArchiveGap{}, false
}

// DescribeWAL says how much WAL a restore replays. The text follows the name of a backup: " and WAL up to 0/3000060".
func (c Clone) DescribeWAL() string {
	switch {
	case !c.Time.IsZero():
		return " and WAL up to " + c.Time.Format(time.RFC3339Nano)
	case c.Timeline != 0:
		return " and WAL up to just before change " + c.ChangeID()
	case c.LSN != 0:
		return " and WAL up to " + c.LSN.String()
	}
	return " and all later WAL"
}
