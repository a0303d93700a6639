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

// keepBackups carries over the fields about backups that a spec cannot change. Another repository ends the series.
func keepBackups(t *tx, old, next *model.Cluster) {
	next.Backups, next.Restore, next.Replaced, next.Cutover = old.Backups, old.Restore, old.Replaced, old.Cutover
	if next.Created, next.KeyChanged = old.Created, old.KeyChanged; old.Revision == 0 {
		next.Created = t.at
		return
	}
	next.Origin = old.Origin
	sameSecret := old.Spec.Backup.Repository.EncryptionSecret == next.Spec.Backup.Repository.EncryptionSecret
	if !sameSecret || old.Team != next.Team {
		next.KeyChanged = t.at
	}
	moved := !old.Spec.Backup.Repository.SameLocation(next.Spec.Backup.Repository)
	if moved {
		t.endSeries(old, model.EndedByRepository)
	}
	if old.Team != next.Team {
		t.moveHistory(old.Name, old.Team, next.Team)
	}
	if moved {
		next.Backups = t.resumeSeries(next, t.systemID(next.Name), true)
	}
}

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
