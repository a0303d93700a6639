package model

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// ReplacedSuffix ends the directory name of an incarnation that a restore in place has set aside.
const ReplacedSuffix = ".replaced"

// PermanentFailure returns the error of a restore that no retry can fix. It has CodeRefused and ErrPermanent.
func PermanentFailure(cause error) *Error {
	return Errorf(CodeRefused, "no retry can succeed: %w", cause).WithReasons(ErrPermanent)
}

// CheckUndamaged returns a PermanentFailure if b is known to have damaged pages or missing files, unless target asks
// for a salvage.
func (b BaseBackup) CheckUndamaged(target Clone) error {
	if b.Damage == "" || target.Salvage {
		return nil
	}
	return PermanentFailure(fmt.Errorf("backup %s was taken of damaged data: %s", b.ID, b.Damage)).
		WithHint("choose another backup or an earlier target, or add --salvage to restore it with the damage")
}

// CreatesData reports whether op is a clone, or a restore that does not return to kept data as a revert or a rollback
// does.
func (op Operation) CreatesData() bool {
	return op.Kind == OpClone || (op.Kind == OpRestore && op.Mode != ModeRevert && op.Target == "")
}

// PendingRestore is a request to replace the data of an existing cluster. It ends when all instances have stopped and
// have been given other incarnations. The cluster is then initialized like a clone, or resumes if this is an undo.
type PendingRestore struct {
	// Origin is where the new data comes from. If it is nil, the last of Status.Replaced is reinstated.
	Origin           *Origin `json:"origin,omitempty"`
	OldPrimaryIsDead bool    `json:"oldPrimaryIsDead,omitempty"` // do not wait for unreachable hosts

	// Builds are the data directories that are restored while the cluster still runs, the next primary's first. Without
	// any, the restore begins after the stop.
	Builds []Build `json:"builds,omitempty"`
	// Vacated is the incarnation of a standby whose files the first build takes over, if any.
	Vacated Incarnation `json:"vacated,omitempty"`
	// End is how far the archive reached when the builds began, if Origin has no target and the archive is still
	// growing. The builds go on from there, and cannot finish until End is cleared, after the stop.
	End LSN `json:"end,omitempty"`

	Building bool `json:"building,omitempty"` // the archive reaches the target, so the builds may begin
	Stopping bool `json:"stopping,omitempty"` // false until the restore is known to be possible
}

// Build is the next incarnation of an instance, which a restore in place prepares beside the current one.
type Build struct {
	Instance    string      `json:"instance"`
	Host        string      `json:"host"`
	Incarnation Incarnation `json:"incarnation"`
}

// Prepares reports whether an incarnation is among the builds of r, which may be nil.
func (r *PendingRestore) Prepares(incarnation Incarnation) bool {
	return r != nil && slices.ContainsFunc(r.Builds, func(b Build) bool { return b.Incarnation == incarnation })
}

// BuildsBeside reports whether r, which may be nil, has a build beside the data of an instance.
func (r *PendingRestore) BuildsBeside(instance string) bool {
	isBeside := func(b Build) bool { return b.Instance == instance }
	return r != nil && !r.Displaces(instance) && slices.ContainsFunc(r.Builds, isBeside)
}

// Displaces reports whether an instance has to stay without data, because r uses its place. r may be nil.
func (r *PendingRestore) Displaces(instance string) bool {
	return r != nil && r.Vacated != "" && len(r.Builds) > 0 && r.Builds[0].Instance == instance
}

// Rewrites reports whether r, which may be nil, needs the files of an incarnation that has been given up.
func (r *PendingRestore) Rewrites(incarnation Incarnation) bool {
	return r != nil && r.Vacated != "" && r.Vacated == incarnation
}

// Stops reports whether the instances must be stopped for r, which may be nil.
func (r *PendingRestore) Stops() bool { return r != nil && r.Stopping }

// WaitsFor reports whether the restore needs proof that an incarnation has stopped, even if its host is unreachable.
// Any other cannot become a primary, because that takes a change of l.
func (r *PendingRestore) WaitsFor(l *Leadership, incarnation Incarnation) bool {
	return !r.OldPrimaryIsDead && (l.Phase == Unknown || incarnation == l.Primary || incarnation == l.Rule.Primary)
}

// Generation is the data that a cluster has had between two restores in place or upgrades: its directories on the
// hosts. Its backups are in the cluster's history; see SeriesEntry.
type Generation struct {
	Until      time.Time  `json:"until"`         // when it was replaced
	Data       Data       `json:"data,omitzero"` // without Backups and Unarchived once it is replaced
	Leadership Leadership `json:"leadership"`
	Instances  []Instance `json:"instances"`

	// These are set once an upgrade or its rollback has changed the cluster's version; see Cluster.VersionOf.
	Version    int               `json:"version,omitempty"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Tuned      map[string]string `json:"tuned,omitempty"`
	Discarded  []Incarnation     `json:"discarded,omitempty"` // their hosts delete them
	// Released is the standby that has left the sync rule in Leadership, to link its files into the next version.
	Released Incarnation `json:"released,omitempty"`
}

// UID is like Cluster.UID.
func (g Generation) UID() string { return g.Data.uid(g.Leadership.SystemID) }

// Generation describes the current data of a cluster, given its leadership and instances.
func (c *Cluster) Generation(l Leadership, instances []Instance) Generation {
	return Generation{Data: c.Status.Data, Leadership: l, Instances: instances}
}

// MayHaveServed reports whether a primary may have accepted a client. After a restore of the store, Serving can be
// outdated.
func (l *Leadership) MayHaveServed() bool { return l.Serving || l.Phase == Unknown }

// WasReplaced reports whether an incarnation belongs to one of c.Replaced.
func (c *Cluster) WasReplaced(incarnation Incarnation) bool {
	return slices.ContainsFunc(c.Status.Replaced, func(g Generation) bool {
		return slices.ContainsFunc(g.Instances, func(i Instance) bool { return i.Incarnation == incarnation })
	})
}

// FirstEpoch returns the epoch in which the cluster is initialized. After a restore in place it exceeds all earlier
// ones, so that a host that returns late takes its old data for outdated.
func (c *Cluster) FirstEpoch() Epoch {
	var last Epoch
	for _, g := range c.Status.Replaced {
		last = max(last, g.Leadership.Epoch, g.Leadership.ReservedEpoch)
	}
	return last + 1
}

// ReplacedDirs lists where the hosts keep replaced incarnations, relative to their data_dir or storage pool.
func ReplacedDirs(instances []Instance) string {
	var dirs []string
	for _, i := range instances {
		dirs = append(dirs, fmt.Sprintf("instances/%s/%s%s on %s", i.Name, i.Incarnation, ReplacedSuffix, i.Host))
	}
	return strings.Join(dirs, ", ")
}
