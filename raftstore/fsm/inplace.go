package fsm

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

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

	if old.Deleted != nil || (c.Restore != nil && c.Restore.Origin == nil && len(old.Status.Replaced) == 0) {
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
	t.endVacating(old, c.Restore)
	if !c.Restore.Stops() {
		return nil
	}

	for _, repair := range []model.OperationKind{model.OpMove, model.OpReinit, model.OpSwitchover, model.OpScrub} {
		t.changeOperations(c.Cluster, repair, func(op model.Operation) (model.Operation, bool) {
			return op.Cancel("the cluster is being stopped for a restore"), true
		})
	}
	for _, i := range t.instancesOf(c.Cluster) { // also those that are being removed, which may still be needed
		i.Desired = model.DesiredStopped
		i.Revision = t.index
		t.put(instancesTable, &i)
	}
	return nil
}

// VacateStandby takes the next step in freeing the place of the standby that a pending restore displaces. It has the
// standby reinitialized, which first takes it out of the sync rule. Once that has happened, it lets the host use up the
// data. It fails with model.CodeConflict if the cluster has changed.
type VacateStandby struct {
	Cluster string `json:"cluster"`
	Expect  uint64 `json:"expect"` // revision
}

func (c VacateStandby) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

func (c VacateStandby) apply(t *tx) error {
	cluster, err := findClusterAt(t, c.Cluster, &c.Expect)
	if err != nil {
		return err
	}
	pending := cluster.Status.Restore
	if pending == nil || pending.Vacated == "" {
		return model.Errorf(model.CodeConflict, "no restore of %s uses the place of a standby", c.Cluster)
	}

	if !t.setReinit(c.Cluster, pending.Vacated, true) {
		t.put(purgedTable, &Purged{Incarnation: pending.Vacated, Cluster: c.Cluster, At: t.at})
		t.touch(ClustersTopic)
	}
	return nil
}

// endVacating spares the standby that the pending restore of c was about to displace, unless the next one does too.
func (t *tx) endVacating(c *model.Cluster, next *model.PendingRestore) {
	old := c.Status.Restore
	if old != nil && old.Vacated != "" && (next == nil || next.Vacated != old.Vacated) {
		t.setReinit(c.Name, old.Vacated, false)
	}
}

// setReinit changes the instance that has an incarnation, and reports whether there is one.
func (t *tx) setReinit(cluster string, incarnation model.Incarnation, reinit bool) bool {
	for _, i := range t.instancesOf(cluster) {
		if i.Incarnation == incarnation {
			i.Reinit = reinit
			i.Revision = t.index
			t.put(instancesTable, &i)
			t.touchCluster(cluster)
			return true
		}
	}
	return false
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
	// LacksStandbys becomes that of model.Origin.
	LacksStandbys bool `json:"lacksStandbys,omitempty"`
}

func (c ReplaceData) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

func (c ReplaceData) apply(t *tx) error {
	old, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}

	current := t.generationOf(old)
	if c.Expect != old.Revision || c.Leadership != ExpectLeadership(current.Leadership) || !old.Status.Restore.Stops() {
		return model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", c.Cluster)
	}

	origin := old.Status.Restore.Origin
	if origin == nil {
		t.returnToReplaced(new(*old))
		return nil
	}

	instances, err := renewInstances(current.Instances, c.Incarnations)
	if err != nil {
		return err
	}

	restored := model.Generation{Data: model.Data{Origin: new(*origin)}, Instances: instances}
	restored.Data.Origin.LacksStandbys = c.LacksStandbys
	if builds := old.Status.Restore.Builds; len(builds) > 0 && c.Incarnations[builds[0].Instance] != "" {
		restored.Leadership = firstLeadership(old, &current.Leadership, c.Incarnations[builds[0].Instance])
	}
	t.replaceData(new(*old), incomingData{Generation: restored}, byRestore)
	return nil
}

// firstLeadership returns the leadership with which a chosen primary initializes the data that follows that of l.
func firstLeadership(c *model.Cluster, l *model.Leadership, primary model.Incarnation) model.Leadership {
	return model.Leadership{
		Cluster: c.Name,
		Mode:    l.Mode,
		Epoch:   max(c.FirstEpoch(), l.Epoch+1),
		Phase:   model.Bootstrapping,
		Primary: primary,
		Rule:    model.SyncRule{Primary: primary, Version: 1},
	}
}

// returnToReplaced gives c the data that its last restore or upgrade has set aside, and stores it.
func (t *tx) returnToReplaced(c *model.Cluster) {
	last := c.Status.Replaced[len(c.Status.Replaced)-1]
	why := byUndo
	if c.VersionOf(last) != c.Spec.Version {
		why = byRollback
	}
	t.replaceData(c, incomingData{Generation: last}, why)
}

// renewInstances returns instances with the same names and hosts, and without data.
func renewInstances(
	instances []model.Instance, incarnations map[string]model.Incarnation,
) (renewed []model.Instance, err error) {
	for _, i := range instances {
		incarnation := incarnations[i.Name]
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
