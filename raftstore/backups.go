package raftstore

import "github.com/pgctl/pgctl/model"

// SetBackups replaces Cluster.Backups, provided that State.Revision is current. It keeps the cluster's revision and
// changes only BackupsTopic, so that it does not wake the failover loop.
type SetBackups struct {
	Cluster string            `json:"cluster"`
	State   model.BackupState `json:"state"`
}

func (c SetBackups) check() error { return checkName("cluster", c.Cluster, maxClusterName) }

// allowedFor admits the cluster's hosts, which can write to its repository anyway.
func (c SetBackups) allowedFor(state *State, host string) bool {
	for i := range state.InstancesOf(host) {
		if i.Cluster == c.Cluster {
			return true
		}
	}
	return false
}

func (c SetBackups) apply(t *tx) error {
	old, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}
	if err := expectRevision("the backup state of "+c.Cluster, &c.State.Revision, old.BackupState().Revision); err != nil {
		return err
	}
	next := *old
	c.State.Revision, next.Backups = t.index, &c.State
	t.put(clustersTable, &next)
	t.touch(BackupsTopic)
	return nil
}

// keepBackups carries over the fields about backups that a spec cannot change. A new repository starts out empty.
func keepBackups(old, next *model.Cluster) {
	if old.Revision != 0 {
		next.Origin = old.Origin
	}
	next.Backups, next.Restore, next.Replaced, next.Cutover = nil, old.Restore, old.Replaced, old.Cutover
	if sameLocation(old.Spec.Backup.Repository, next.Spec.Backup.Repository) {
		next.Backups = old.Backups
	}
}

func sameLocation(a, b model.Repository) bool { return a.URL == b.URL && a.Endpoint == b.Endpoint }

// CopySource returns the cluster that a live clone may still copy. That ends once the clone has its data, or if the
// name of the source passes to other data.
func (s *State) CopySource(clone *model.Cluster) (model.Cluster, bool) {
	if clone.Origin == nil || !clone.Origin.Live || clone.Deleted != nil {
		return model.Cluster{}, false
	}
	own, _ := s.Leadership(clone.Name)
	source, exists := s.Cluster(clone.Origin.Clone.Cluster)
	l, _ := s.Leadership(source.Name)
	same := exists && source.Deleted == nil && source.UID(l.SystemID) == clone.Origin.Clone.UID
	return source, same && own.SystemID == ""
}
