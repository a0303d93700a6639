package model

import (
	"fmt"
	"slices"
)

// UnarchivedWAL is WAL that a stopped or former primary has left on its host. That host archives it, even after the
// instance was removed.
type UnarchivedWAL struct {
	Instance string `json:"instance"`
	Host     string `json:"host"`
	UID      string `json:"uid"`             // of the series that it belongs to
	Files    int    `json:"files,omitempty"` // complete segments; 0 if only an incomplete one is left
	Dir      string `json:"dir,omitempty"`   // where the host keeps them
	Error    string `json:"error,omitempty"` // why the last attempt failed; empty while archiving makes progress
}

// String returns a phrase such as "5 WAL files of shop-0 on db-1".
func (w UnarchivedWAL) String() string {
	what := fmt.Sprintf("%d WAL files", w.Files)
	if w.Files < 2 {
		what = "the last WAL"
	}
	return fmt.Sprintf("%s of %s on %s", what, w.Instance, w.Host)
}

// LacksLastWAL reports whether the cluster may have commits that its archive needs and lacks. That holds until the
// primary has been told to stop, and its host has archived all WAL up to the shutdown, in any repository.
func (c *Cluster) LacksLastWAL(l *Leadership, primary Instance) bool {
	var stopped uint64
	for _, state := range c.Status.Data.Backups {
		stopped = max(stopped, state.Stopped)
	}

	archived := primary.Desired == DesiredStopped && stopped == primary.Revision
	return c.HasBackups() && l.Serving && l.Phase != Following && !archived
}

// HasWALOn reports whether a host has yet to archive WAL of the cluster.
func (c *Cluster) HasWALOn(host string) bool {
	return slices.ContainsFunc(c.Status.Data.Unarchived, func(w UnarchivedWAL) bool { return w.Host == host })
}

// FailedWAL returns the first of c.Unarchived that its host has failed to archive.
func (c *Cluster) FailedWAL() (UnarchivedWAL, bool) {
	if at := slices.IndexFunc(c.Status.Data.Unarchived, func(w UnarchivedWAL) bool { return w.Error != "" }); at >= 0 {
		return c.Status.Data.Unarchived[at], true
	}
	return UnarchivedWAL{}, false
}

// ArchivesLastWAL reports whether the host of a primary that was told to stop has yet to archive its last WAL, or to
// report that it cannot.
func (c *Cluster) ArchivesLastWAL(l *Leadership, primary Instance) bool {
	failed := func(w UnarchivedWAL) bool { return w.Instance == primary.Name && w.Error != "" }
	return l.Phase == Steady && c.LacksLastWAL(l, primary) && !slices.ContainsFunc(c.Status.Data.Unarchived, failed)
}

// PrimaryAmong returns the instance that holds the leader lock, or the zero value.
func (l *Leadership) PrimaryAmong(instances []Instance) Instance {
	if at := slices.IndexFunc(instances, func(i Instance) bool { return i.Incarnation == l.Primary }); at >= 0 {
		return instances[at]
	}
	return Instance{}
}
