package raftstore

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// maxReplaced is how many generations of its data a cluster remembers. Earlier ones remain on disk.
const maxReplaced = 5

// SetRestore requests, advances or cancels a restore in place.
type SetRestore struct {
	Cluster string                `json:"cluster"`
	Expect  uint64                `json:"expect"`            // revision
	Restore *model.PendingRestore `json:"restore,omitempty"` // nil cancels
}

func (c SetRestore) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

func (c SetRestore) apply(t *tx) error {
	old, err := findClusterAt(t, c.Cluster, &c.Expect)
	if err != nil {
		return err
	}

	if old.Deleted != nil || c.Restore != nil && c.Restore.Origin == nil && len(old.Status.Replaced) == 0 {
		return model.Errorf(model.CodeRefused, "cluster %s is deleted, or has no earlier data", c.Cluster)
	}
	if old.Status.Upgrade.Exclusive() {
		return errUpgrading(old)
	}
	if err := old.CheckNotMigrating("replace the data of"); err != nil {
		return err
	}
	// A restore that has begun may still be completed or given up.
	beginsReplacing := c.Restore != nil && old.Status.Restore == nil && t.systemID(c.Cluster) != ""
	if err := old.CheckUnprotected("replace the data of"); err != nil && beginsReplacing {
		return err
	}

	next := *old
	next.Revision = t.index
	next.Status.Restore = c.Restore
	t.putCluster(&next)
	if !c.Restore.Stops() {
		return nil
	}

	for _, i := range t.instancesOf(c.Cluster) { // also those that are being removed, which may still be needed
		i.Desired = model.DesiredStopped
		i.Revision = t.index
		t.put(instancesTable, &i)
	}
	return nil
}

func (t *tx) instancesOf(cluster string) []model.Instance {
	return slices.Collect(values(rows[model.Instance](t.txn, instancesTable, "id_prefix", cluster+"\x00")))
}

// ReplaceData completes a pending restore. The proposer must have made sure that the primary has stopped. The ports,
// virtual IPs and passwords of the cluster remain.
type ReplaceData struct {
	Cluster    string                `json:"cluster"`
	Expect     uint64                `json:"expect"` // revision
	Leadership LeadershipExpectation `json:"leadership"`
	// Incarnations has a new incarnation for each instance, by name. An undo ignores it.
	Incarnations map[string]model.Incarnation `json:"incarnations,omitempty"`
}

func (c ReplaceData) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

func (c ReplaceData) apply(t *tx) error {
	old, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}

	var leadership model.Leadership
	if l := find[model.Leadership](t, leadershipsTable, c.Cluster); l != nil {
		leadership = *l
	}
	if c.Expect != old.Revision || c.Leadership != ExpectLeadership(leadership) || !old.Status.Restore.Stops() {
		return model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", c.Cluster)
	}

	current := old.Generation(leadership, t.instancesOf(c.Cluster))
	current.Until = t.at
	next := *old
	incoming := model.Generation{Origin: old.Status.Restore.Origin}
	if incoming.Origin == nil { // an undo
		last := len(old.Status.Replaced) - 1
		next.Status.Replaced = old.Status.Replaced[:last]
		incoming = old.Status.Replaced[last]
	} else {
		incoming.Instances, err = c.renew(current.Instances)
		if err != nil {
			return err
		}
	}

	rolledBack := rollBackUpgrade(t, &next, &current, incoming)
	if leadership.SystemID != "" || rolledBack { // otherwise a restore has failed, and there is nothing to keep
		next.Status.Replaced = appendGeneration(next.Status.Replaced, current)
	}
	next.Revision = t.index
	next.Status.Restore = nil
	next.Status.Data.Origin = incoming.Origin

	switch {
	case rolledBack:
		t.endSeries(old, model.EndedByRollback)
	case old.Status.Restore.Origin == nil:
		t.endSeries(old, model.EndedByUndo)
	default:
		t.endSeries(old, model.EndedByRestore)
	}

	const gap = "the cluster has returned to earlier data"
	next.Status.Data.LogicalSlots = slices.Clone(next.Status.Data.LogicalSlots)
	for i := range next.Status.Data.LogicalSlots {
		next.Status.Data.LogicalSlots[i].Gap = gap
	}
	if !old.Status.Upgrade.In(model.UpgradeRollingBack) { // otherwise the new version has never opened
		next.Status.Data.SubscriptionGaps = subscriptionGaps(old, gap)
	}

	t.resumeSeries(&next, incoming.Leadership.SystemID)
	t.putCluster(&next) // notifies the hosts of the outgoing instances
	t.swapGeneration(current, incoming)
	t.touchCluster(c.Cluster)
	return nil
}

func appendGeneration(replaced []model.Generation, g model.Generation) []model.Generation {
	return append(slices.Clone(replaced[max(0, len(replaced)-maxReplaced+1):]), g)
}

// renew returns instances with the same names and hosts, and without data.
func (c ReplaceData) renew(instances []model.Instance) (renewed []model.Instance, err error) {
	for _, i := range instances {
		incarnation := c.Incarnations[i.Name]
		if !incarnation.Valid() || incarnation == i.Incarnation {
			return nil, model.Errorf(model.CodeConflict, "%s has no new incarnation", i.Name)
		}
		renewed = append(renewed, model.Instance{
			Name:        i.Name,
			Cluster:     i.Cluster,
			Ordinal:     i.Ordinal,
			Host:        i.Host,
			Pool:        i.Pool,
			Incarnation: incarnation,
			Desired:     model.DesiredStopped,
		})
	}
	return renewed, nil
}

// swapGeneration replaces the leadership and instance rows of a cluster.
func (t *tx) swapGeneration(outgoing, incoming model.Generation) {
	if l := find[model.Leadership](t, leadershipsTable, outgoing.Leadership.Cluster); l != nil {
		t.drop(leadershipsTable, l)
	}
	for _, i := range outgoing.Instances {
		t.drop(instancesTable, find[model.Instance](t, instancesTable, instanceKey(i.Cluster, i.Name)))
	}

	if l := incoming.Leadership; l.Cluster != "" {
		l.Revision = t.index
		t.put(leadershipsTable, &l)
	}
	for _, i := range incoming.Instances {
		i.Revision = t.index
		t.put(instancesTable, &i)
	}
}
