package raftstore

import (
	"slices"

	"github.com/hashicorp/go-memdb"

	"github.com/pgctl/pgctl/model"
)

func (t *tx) followerOf(cluster string) *model.Cluster {
	return find[model.Cluster](t, clustersTable, model.FollowerOf(cluster))
}

// ClusterOf returns the name of the cluster that an instance belongs or has belonged to.
func (s *State) ClusterOf(instance string) string { return clusterOf(s.txn, instance) }

func clusterOf(txn *memdb.Txn, instance string) string {
	base, ordinal := model.SplitInstanceName(instance)
	f := get[model.Cluster](txn, clustersTable, model.FollowerOf(base))
	if f != nil && f.HasOrdinal(ordinal) {
		return f.Name
	}
	return base
}

// beginOnlineUpgrade gives c a migration and a follower on the same hosts.
func (t *tx) beginOnlineUpgrade(c *model.Cluster) error {
	if c.Status.Migration != nil || t.followerOf(c.Name) != nil {
		return model.Errorf(model.CodeConflict, "an earlier migration of %s has not ended", c.Name).
			WithHint("see pgctl status %s, and try again", c.Name)
	}

	u := *c.Status.Upgrade
	u.Phase = model.UpgradeReplicating
	c.Status.Upgrade = &u
	c.Status.Migration = &model.Migration{Kind: model.MigrationUpgrade, Phase: model.MigrationCopying, Revision: t.index}

	put := PutCluster{Cluster: c.NewFollower()}
	if err := put.check(); err != nil {
		return err
	}
	if err := put.put(t); err != nil {
		return err
	}

	f := *t.followerOf(c.Name)
	f.Status.OSUser = c.Status.OSUser
	f.Status.Volumes.Grown = c.Status.Volumes.Grown
	c.Status.OtherPort = f.Status.Port
	t.putCluster(&f)
	t.putCluster(c)

	place := SetInstances{Cluster: f.Name}
	for _, i := range t.instancesOf(c.Name) {
		if i.Desired == model.DesiredRemoved || i.MoveTo != "" {
			continue
		}
		ordinal := f.Status.Data.FirstOrdinal + i.Ordinal%model.OrdinalRange
		name := model.InstanceName(f.Name, ordinal)
		place.Put = append(place.Put, model.Instance{
			Name:        name,
			Cluster:     f.Name,
			Ordinal:     ordinal,
			Host:        i.Host,
			Desired:     i.Desired,
			Incarnation: model.Incarnation(t.newClusterID(name)[:8]),
		})
	}
	if err := place.apply(t); err != nil {
		return err
	}

	return t.startOnce(c.Name, model.OpCopy)
}

// updateFollower begins an online upgrade that a cluster has just been given, or passes its spec on to its follower.
func (t *tx) updateFollower(cluster string) error {
	c := new(*find[model.Cluster](t, clustersTable, cluster))
	if c.Status.Migration.Is(model.MigrationUpgrade) {
		return PutCluster{Cluster: c.Follow(*t.followerOf(c.Name))}.put(t)
	}
	if c.Spec.OnlineUpgrade && c.Status.Upgrade.In(model.UpgradeChecking) {
		return t.beginOnlineUpgrade(c)
	}
	return nil
}

func swap[T any](a, b *T) { *a, *b = *b, *a }

// exchange swaps the data of c and its follower f, with all that describes it. The caller must store c. To the failover
// protocol, each set of instances keeps its Leadership and is asked to restart, which moves it to its new port.
func (t *tx) exchange(c, f *model.Cluster) {
	t.demote(c)
	t.promote(f)

	u := *c.Status.Upgrade
	u.Phase = model.UpgradeCompleted
	u.Revision = t.index
	if !c.Status.Migration.Reversed {
		u.Phase = model.UpgradeReplicating
		u.Parameters = c.Spec.Parameters
		u.Tuned = c.Status.Tuned
	}
	c.Status.Upgrade = &u
	c.Status.Rollback = nil
	f.Status.Rollback = nil
	f.Revision = t.index

	swap(&c.Spec.Version, &f.Spec.Version)
	swap(&c.Spec.Parameters, &f.Spec.Parameters)
	swap(&c.Spec.Tags, &f.Spec.Tags)
	swap(&c.Status.Tuned, &f.Status.Tuned)
	swap(&c.Status.Data.FirstOrdinal, &f.Status.Data.FirstOrdinal)
	swap(&c.Status.Data.Demoted, &f.Status.Data.Demoted)
	swap(&c.Status.Data.Origin, &f.Status.Data.Origin)
	swap(&c.Status.Data.Cutover, &f.Status.Data.Cutover)
	swap(&c.Status.Data.Backups, &f.Status.Data.Backups)
	swap(&c.Status.Data.Unarchived, &f.Status.Data.Unarchived)
	swap(&c.Status.Replaced, &f.Status.Replaced)
	swap(&c.Status.Volumes, &f.Status.Volumes)

	for _, r := range f.Repositories() { // outdates reports on the other data
		state := r.State
		state.Revision = t.index
		state.FlushWanted = t.index
		f.SetBackupState(r.Name, state)
	}

	// Consumers come to the same address, so their records stay, and keep declared slots from being created empty.
	consumers := c.ConsumerSlots()
	records := c.Status.Data.LogicalSlots
	c.Status.Data.LogicalSlots = nil
	f.Status.Data.LogicalSlots = nil
	for _, s := range records {
		s.Gap = "a cutover has replaced the data"
		if slices.Contains(consumers, s.Name) {
			c.Status.Data.LogicalSlots = append(c.Status.Data.LogicalSlots, s)
		}
	}

	outgoing := t.generationOf(c.Name)
	incoming := t.generationOf(f.Name)
	t.swapGeneration(outgoing, renamed(incoming, outgoing))
	t.swapGeneration(incoming, renamed(outgoing, incoming))
	t.putCluster(f)
	t.touch(HistoryTopic)

	for _, op := range slices.Concat(t.activeOperations(c.Name), t.activeOperations(f.Name)) {
		if op.Kind != model.OpCutover && op.Kind != model.OpRotation {
			t.putOperation(op, op.Cancel("a cutover has replaced the instances"))
		}
	}
}

func (t *tx) generationOf(cluster string) model.Generation {
	l := find[model.Leadership](t, leadershipsTable, cluster)
	return model.Generation{Leadership: *l, Instances: t.instancesOf(cluster)}
}

// renamed returns g in the place of another generation, with a restart of each instance. The sum of the cluster's
// restarts grows, by which its poolers know that the disruption has begun.
func renamed(g, replaced model.Generation) model.Generation {
	var restart uint64
	for _, i := range replaced.Instances {
		restart += i.Restart
	}
	restart /= uint64(max(len(g.Instances), 1))

	l := &g.Leadership
	l.Cluster = replaced.Leadership.Cluster
	l.Paused = replaced.Leadership.Paused
	l.Scheduled = nil

	g.Instances = slices.Clone(g.Instances)
	for n := range g.Instances {
		i := &g.Instances[n]
		i.Cluster = l.Cluster
		i.Restart = max(i.Restart, restart) + 1
		i.PendingRestart = ""
	}
	return g
}

// FormerSeries returns the series of a cluster's follower, if its data has been the cluster's. They are part of its
// history, but have no rows while the follower writes to them.
func (s *State) FormerSeries(cluster string) (all []model.SeriesEntry) {
	f, _ := s.Cluster(model.FollowerOf(cluster))
	if f.Status.Data.Demoted == nil || f.Name == cluster {
		return nil
	}

	l, _ := s.Leadership(f.Name)
	for _, e := range f.SeriesEntries(l.SystemID) {
		all = append(all, f.FormerSeries(e))
	}
	return all
}
