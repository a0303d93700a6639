package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/model"
)

const maxClusterName = 63

var clustersTable = newTable("clusters", func(c *model.Cluster) string { return c.Name },
	reservingIndex, choosingIndex, originIndex)

// originIndex finds the clusters whose data came from a cluster.
var originIndex = index[model.Cluster]{"origin", func(c *model.Cluster) string {
	if origin := c.Status.Data.Origin; origin != nil {
		return origin.Clone.Cluster
	}
	return ""
}}

// PutCluster creates a cluster or updates its spec. A new cluster gets the port of its spec, or the lowest free one.
// It fails with CodeRefused if the hosts of its instances, or those in Status.Reserved, lack the room or the ports for
// what it adds.
//
// The cluster keeps its stored Status. Of Cluster.Status, only the results of planning are read: Tuned, Reserved,
// RemovedRoles, Inherited, whether there is an Upgrade, and for a new cluster Data.Origin and the OSUser from which a
// free one is looked for. A new cluster with a FormerOwner is adopted.
type PutCluster struct {
	Cluster model.Cluster  `json:"cluster"`
	Expect  *uint64        `json:"expect,omitempty"`  // revision; 0: must not exist; nil: any
	Secrets []model.Secret `json:"secrets,omitempty"` // of this cluster; existing secrets are not replaced

	TakeOver bool `json:"takeOver,omitempty"` // allow Cluster.Source to differ from that of the stored cluster
	// KeepSecrets makes the backups of a cluster that changes its team refer to the secrets of the former one; see
	// State.LeavesSecrets. Without it, they use the secrets of the same names in the new team.
	KeepSecrets bool `json:"keepSecrets,omitempty" level:"2"`
}

func (c PutCluster) check() error {
	if err := checkName("name", c.Cluster.Name, maxClusterName); err != nil {
		return err
	}
	if err := c.Cluster.Source.Check(); err != nil {
		return err
	}
	if u := c.Cluster.Status.OSUser; u != 0 && !u.Valid() {
		return model.Invalid("osUser", "%d is outside the range for clusters", u)
	}

	for _, s := range c.Secrets {
		if s.Cluster != c.Cluster.Name {
			return model.Errorf(model.CodeInvalid, "secret belongs to another cluster, %.80q", s.Cluster).At("secrets")
		}
	}
	return PutSecrets{Secrets: c.Secrets}.check()
}

func (c PutCluster) apply(t *tx) error {
	if err := c.Cluster.CheckNotFollower("change"); err != nil {
		return err
	}
	return c.put(t)
}

func (c PutCluster) put(t *tx) error {
	next := c.Cluster
	old := cmp.Or(find[model.Cluster](t, clustersTable, next.Name), &model.Cluster{Source: next.Source})
	if err := expectRevision("cluster "+next.Name, c.Expect, old.Revision); err != nil {
		return err
	}

	next.Revision = t.index
	next.Deleted = nil
	next.ID = old.ID
	next.Status = old.Status
	next.Status.Changed = t.at
	next.Spec.KeepHeirs(&old.Spec)
	if old.Revision == 0 {
		next.ID = t.newClusterID(next.Name)
		next.Status = t.initialStatus(&c.Cluster)
		t.forgetOperations(next.Name)
	}

	planned := c.Cluster.Status
	takePlanned(&next.Status, planned)

	if err := cmp.Or(old.CheckManifestSource(next.Source, c.TakeOver), old.CheckNoOwnerChange()); err != nil {
		return err
	}
	if old.Deleted != nil {
		return model.Errorf(model.CodeConflict, "cluster %s is deleted, but its data is still retained", next.Name).
			WithHint("undelete it first, or choose another name")
	}

	next.Status.Volumes = volumesAfterChange(t, old, &next)
	if err := cmp.Or(checkClass(t, old, &next), checkLimits(t.txn, &next)); err != nil {
		return err
	}
	if err := reserveRoom(t, old, &next); err != nil {
		return err
	}

	if err := assignPorts(t, old, &next); err != nil {
		return err
	}
	if err := assignOSUser(t, old, &next); err != nil {
		return err
	}
	if err := checkFixedAddresses(t, old, &next); err != nil {
		return err
	}

	if err := old.CheckMigration(&next); err != nil {
		return err
	}
	if old.Revision != 0 {
		if err := t.declareVersion(old, &next, planned.Upgrade != nil); err != nil {
			return err
		}
		t.changeRepositories(old, &next, c.KeepSecrets)
		next.Status.Data.SubscriptionGaps = subscriptionGaps(&next, "")
		next.Status.Data.SubscriptionDrifts = keepKeys(next.Status.Data.SubscriptionDrifts, next.Spec.Compares)
		next.Status.Data.SourceProofs = keepKeys(next.Status.Data.SourceProofs, next.Spec.NamesOutsideServer)
	}

	t.putCluster(&next)
	t.useReservation(&next)
	if err := t.updateFollower(next.Name, c.KeepSecrets); err != nil {
		return err
	}
	if err := t.recordDeclared(old, &next); err != nil {
		return err
	}
	return PutSecrets{Secrets: c.Secrets}.apply(t)
}

// takePlanned copies the results of planning, which end a rollback.
func takePlanned(status *model.Status, planned model.Status) {
	status.Tuned = planned.Tuned
	status.Reserved = planned.Reserved
	status.RemovedRoles = planned.RemovedRoles
	status.Inherited = planned.Inherited
	status.Rollback = nil
}

// initialStatus returns the status of a new cluster, before it has ports.
func (t *tx) initialStatus(planned *model.Cluster) model.Status {
	status := model.Status{
		Created:     t.at,
		OSUser:      planned.Status.OSUser,
		FormerOwner: planned.Status.FormerOwner,
		Data:        model.Data{Origin: planned.Status.Data.Origin, LogicalSlots: initialSlots(planned)},
	}
	if model.IsFollower(planned.Name) { // which only the store creates
		status.OtherPort = planned.Status.OtherPort
		status.Data.FirstOrdinal = planned.Status.Data.FirstOrdinal
	}
	if planned.Spec.Import.Enabled() {
		status.Migration = &model.Migration{Kind: model.MigrationImport, Phase: model.MigrationCopying, Revision: t.index}
	}
	return status
}

// newClusterID returns the same ID on every server, and by the proposer's time another one in every installation.
func (t *tx) newClusterID(name string) model.ClusterID {
	sum := sha256.Sum256(fmt.Append(nil, name, " ", t.index, " ", t.at.UnixNano()))
	return model.ClusterID(hex.EncodeToString(sum[:8]))
}

// DeleteCluster marks a cluster as deleted. Its instances are stopped and their data is retained for Keep.
type DeleteCluster struct {
	Name   string        `json:"name"`
	Keep   time.Duration `json:"keep"`             // retention period; must not be negative
	Expect *uint64       `json:"expect,omitempty"` // revision; nil: any
	Again  bool          `json:"again,omitempty"`  // change Keep of a cluster that is already deleted

	DiscardWAL bool `json:"discardWAL,omitempty"` // see model.Deletion

	Source   model.ManifestSource `json:"source,omitempty"`   // must be the cluster's, unless TakeOver
	TakeOver bool                 `json:"takeOver,omitempty"` // the cluster passes to Source
}

func (c DeleteCluster) check() error {
	if c.Keep < 0 {
		return model.Errorf(model.CodeInvalid, "retention period %v is negative", c.Keep).At("keep")
	}
	return cmp.Or(checkName("name", c.Name, maxClusterName), c.Source.Check())
}

func (c DeleteCluster) apply(t *tx) error {
	old, err := findClusterAt(t, c.Name, c.Expect)
	if err != nil {
		return err
	}

	if err := cmp.Or(old.CheckManifestSource(c.Source, c.TakeOver), old.CheckUnprotected("delete")); err != nil {
		return err
	}
	if err := old.CheckNotFollower("delete"); err != nil && !c.Again {
		return err
	}
	return c.delete(t, old)
}

func (c DeleteCluster) delete(t *tx, old *model.Cluster) error {
	if (old.Deleted != nil) != c.Again {
		return model.Errorf(model.CodeConflict, "cluster %s is already deleted, or was undeleted", c.Name)
	}

	next := *old
	deleted := model.Deletion{At: t.at, Keep: c.Keep, DiscardWAL: c.DiscardWAL}
	if c.Again {
		deleted.At = old.Deleted.At
		deleted.Kept = old.Deleted.Kept
	}
	next.Revision = t.index
	next.Deleted = &deleted
	next.Source = c.Source
	next.Status.Restore = nil
	if next.Status.Migration.Is(model.MigrationUpgrade) {
		if err := t.endMigration(&next); err != nil {
			return err
		}
	}

	t.dropPrefix(rolloutsTable, c.Name+"\x00")
	t.putCluster(&next)

	unchanged := func(op model.Operation) (model.Operation, bool) { return op, true }
	if t.changeOperations(c.Name, model.OpDelete, unchanged) {
		return nil
	}
	return t.startOperation(model.Operation{Cluster: c.Name, Kind: model.OpDelete})
}

// DiscardThinClone deletes a thin clone with its data, or shortens the retention of a deleted one to nothing. Its host
// proposes that when the disk is nearly full. It fails with model.CodeRefused for any other cluster.
type DiscardThinClone struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func (c DiscardThinClone) check() error { return checkName("name", c.Name, maxClusterName) }

func (c DiscardThinClone) allowedFor(state *State, host string) bool {
	clone, _ := state.Cluster(c.Name)
	return clone.Status.Data.Origin != nil && clone.Status.Data.Origin.Host == host
}

func (c DiscardThinClone) apply(t *tx) error {
	old, err := findCluster(t, c.Name)
	if err != nil {
		return err
	}
	if !old.IsThin(t.instancesOf(c.Name)) {
		return model.Errorf(model.CodeRefused, "cluster %s is not a thin clone", c.Name)
	}

	if model.IsFollower(c.Name) && old.Deleted == nil { // an online upgrade has made a full copy, which stays
		upgraded := new(*find[model.Cluster](t, clustersTable, model.BaseName(c.Name)))
		if err := t.endMigration(upgraded); err != nil {
			return err
		}
		t.putCluster(upgraded)
		old = t.followerOf(c.Name)
	}

	discard := DeleteCluster{Name: c.Name, Source: old.Source, Again: old.Deleted != nil, DiscardWAL: true}
	if err := discard.apply(t); err != nil {
		return err
	}
	return Eventf(c.Name, model.SeverityError, model.EventCloneDiscarded,
		"the thin clone is deleted to spare its source: %.200s", c.Reason).apply(t)
}

// AgeCluster adds By to the elapsed retention time of a deleted cluster.
type AgeCluster struct {
	Name   string        `json:"name"`
	By     time.Duration `json:"by"`
	Expect uint64        `json:"expect"` // revision
}

func (c AgeCluster) check() error {
	if c.By <= 0 {
		return model.Errorf(model.CodeInvalid, "elapsed time %v is not positive", c.By).At("by")
	}
	return checkName("name", c.Name, maxClusterName)
}

func (c AgeCluster) apply(t *tx) error {
	old, err := findClusterAt(t, c.Name, &c.Expect)
	if err != nil {
		return err
	}
	if old.Deleted == nil {
		return model.Errorf(model.CodeRefused, "cluster %s is not deleted", c.Name)
	}

	next := *old
	deleted := *old.Deleted
	deleted.Kept += c.By
	next.Revision = t.index
	next.Deleted = &deleted
	t.putCluster(&next)
	return nil
}

func (t *tx) putCluster(c *model.Cluster) {
	t.put(clustersTable, c)
	t.touch(ClustersTopic)
	t.touchCluster(c.Name)
}

// UndeleteCluster reverts the deletion of a cluster that has not been purged, and passes it to Source. A manual
// undelete always takes the cluster over, because the source that deleted it would delete it again.
type UndeleteCluster struct {
	Name     string               `json:"name"`
	Source   model.ManifestSource `json:"source,omitempty"`
	TakeOver bool                 `json:"takeOver,omitempty"`
	Briefly  bool                 `json:"briefly,omitempty"` // a DeleteCluster follows, so an ongoing deletion continues
}

func (c UndeleteCluster) check() error {
	return cmp.Or(checkName("name", c.Name, maxClusterName), c.Source.Check())
}

func (c UndeleteCluster) apply(t *tx) error {
	old, err := findCluster(t, c.Name)
	if err != nil {
		return err
	}
	if old.Deleted == nil {
		return model.Errorf(model.CodeConflict, "cluster %s is not deleted", c.Name)
	}
	if err := old.CheckNotFollower("undelete"); err != nil && !c.Briefly {
		return err
	}
	if err := old.CheckManifestSource(c.Source, c.TakeOver || c.Source == model.Manual); err != nil {
		return err
	}

	next := *old
	next.Revision = t.index
	next.Deleted = nil
	next.Source = c.Source
	if at := next.ExpiresAt(); !at.IsZero() && !t.at.Before(at) && !c.Briefly {
		if c.Source != model.Manual { // a declaration in git or Kubernetes would keep it forever
			return model.Errorf(model.CodeRefused, "the copy %s has expired", c.Name).
				WithHint("it is created again once it is purged; pgctl delete %s --keep 0 does that now", c.Name)
		}
		next.Spec.Clone.Expires = 0
	}

	t.changeOperations(c.Name, model.OpDelete, func(op model.Operation) (model.Operation, bool) {
		return op.Cancel("the cluster was undeleted"), !c.Briefly
	})
	t.putCluster(&next)
	if c.Briefly {
		return nil
	}
	return t.recordDeclared(old, &next) // a copy of data begins again
}

// PurgeCluster permanently removes a deleted cluster's spec, leadership, instances and secrets, and frees its
// port. Its events and its history of backups remain, and a Purged record allows hosts to remove its data.
type PurgeCluster struct {
	Name string `json:"name"`
}

func (c PurgeCluster) check() error { return checkName("name", c.Name, maxClusterName) }

func (c PurgeCluster) apply(t *tx) error {
	old, err := findCluster(t, c.Name)
	if err != nil {
		return err
	}
	if old.Deleted == nil {
		return model.Errorf(model.CodeRefused, "cluster %s is not deleted", c.Name).WithHint("delete it first")
	}

	t.markPurged(old)
	t.endSeries(old, model.EndedByPurge)
	t.dropCluster(old)
	return nil
}

// dropCluster removes a stored cluster with its leadership, instances and secrets.
func (t *tx) dropCluster(c *model.Cluster) {
	t.touchCluster(c.Name)
	t.drop(clustersTable, c)
	t.purgeOperations(c.Name)
	for _, tb := range []*table{leadershipsTable, instancesTable, secretsTable} {
		t.dropPrefix(tb, c.Name+"\x00")
	}

	t.touch(ClustersTopic)
	t.forget(ClusterTopic(c.Name))
}

func findCluster(t *tx, name string) (*model.Cluster, error) {
	if c := find[model.Cluster](t, clustersTable, name); c != nil {
		return c, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "cluster %s does not exist", name)
}

// findClusterAt is findCluster, followed by expectRevision.
func findClusterAt(t *tx, name string, expect *uint64) (*model.Cluster, error) {
	c, err := findCluster(t, name)
	if err != nil {
		return nil, err
	}
	return c, expectRevision("cluster "+name, expect, c.Revision)
}

// specCommand is implemented by the commands that bring a spec, or a part of one, from outside the store.
type specCommand interface {
	// cluster returns the cluster with that spec.
	cluster(*State) model.Cluster
}

func (c PutCluster) cluster(*State) model.Cluster { return c.Cluster }

// A ClusterCheck validates a cluster before it reaches the log. Nil accepts every cluster.
type ClusterCheck func(*model.Cluster) error

// CheckSpecs returns the first error of check for the clusters that cmds would store.
func (s *State) CheckSpecs(check ClusterCheck, cmds ...Command) error {
	for _, c := range cmds {
		if c, ok := c.(specCommand); ok && check != nil {
			if err := check(new(c.cluster(s))); err != nil {
				return err
			}
		}
	}
	return nil
}
