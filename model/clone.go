package model

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// ParseChangeID returns the target that precedes a commit, given its ID as in Position.String. Errors have CodeInvalid.
func ParseChangeID(id string) (Clone, error) {
	timeline, at, _ := strings.Cut(id, "@")
	t, err := strconv.ParseUint(timeline, 10, 32)
	if lsn, _ := ParseLSN(at); err == nil && t != 0 && lsn != 0 {
		return Clone{Timeline: Timeline(t), LSN: lsn}, nil
	}
	return Clone{}, Errorf(CodeInvalid, "%.40q is not the ID of a change", id).
		WithHint("pgctl undo CLUSTER lists them, such as 2@0/3A000F8")
}

// ChangeID returns the ID of the commit before which recovery ends, or "" if the target is of another kind.
func (c Clone) ChangeID() string {
	if c.Timeline == 0 {
		return ""
	}
	return Position{c.Timeline, c.LSN}.String()
}

// ExpiresAt returns when a copy is due for deletion, or the zero time.
func (c *Cluster) ExpiresAt() time.Time {
	if c.Spec.Clone.Expires == 0 || c.Deleted != nil || c.Status.Created.IsZero() {
		return time.Time{}
	}
	return c.Status.Created.Add(c.Spec.Clone.Expires)
}

// ProductionAnnotation is "false" for a cluster that needs no backups, standbys or alerts.
const ProductionAnnotation = "pgctl/production"

// IsForTests reports whether c says that it is not for production, or is a copy that is masked, refreshed or expires.
func (c *Cluster) IsForTests() bool {
	clone := c.Spec.Clone
	return c.Annotations[ProductionAnnotation] == "false" || clone.Mask != "" || clone.Refresh != "" || clone.Expires != 0
}

// LiveOrigin returns the running cluster's data that c is about to get or has got, or nil.
func (c *Cluster) LiveOrigin() *Origin {
	origin := c.Status.Data.Origin
	if c.Status.Restore != nil && c.Status.Restore.Origin != nil {
		origin = c.Status.Restore.Origin
	}
	if origin == nil || !origin.Live {
		return nil
	}
	return origin
}

// IsThin reports whether c is a thin clone whose only data may still share blocks with its source. That ends when it is
// moved, restored in place or given a standby.
func (c *Cluster) IsThin(instances []Instance) bool {
	origin := c.Status.Data.Origin
	return origin != nil && origin.Clone.Thin && len(c.Status.Replaced) == 0 && len(instances) > 0 &&
		!slices.ContainsFunc(instances, func(i Instance) bool { return i.Host != c.Status.Data.Origin.Host })
}

// CheckUnprotected returns a CodeRefused error if c has deletion protection. action completes "cannot".
func (c *Cluster) CheckUnprotected(action string) error {
	if !c.Spec.DeletionProtection {
		return nil
	}
	return Errorf(CodeRefused, "cannot %s %s, which has deletion protection", action, c.Name).
		WithHint("first apply its manifest without spec.pgctl.deletionProtection")
}

// ObjectRestore is the request to bring one database or table back into a running cluster.
type ObjectRestore struct {
	Origin   Origin `json:"origin"`
	Database string `json:"database"`
	Table    string `json:"table,omitempty"` // as in SQL; empty for the whole database
}

// String returns a phrase such as "table public.orders of database shop".
func (o ObjectRestore) String() string {
	if o.Table == "" {
		return "database " + o.Database
	}
	return "table " + o.Table + " of database " + o.Database
}

// Descends reports whether the WAL at p may be part of the current data, according to l.History.
func (l *Leadership) Descends(p Position) bool {
	var next TimelineRecord // the child of the timeline that is looked for
	for _, r := range slices.Backward(l.History) {
		switch {
		case next.Timeline == 0 && r.State != TimelineSteady:
		case next.Timeline != 0 && r.Timeline != next.Parent:
		case r.Timeline == p.Timeline:
			return p.LSN >= r.Switch && (next.Timeline == 0 || p.LSN < next.Switch)
		default:
			next = r
		}
	}
	return next.Timeline == 0
}
