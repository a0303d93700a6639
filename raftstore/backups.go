package raftstore

import "github.com/pgctl/pgctl/model"

// SetBackups replaces Cluster.Backups or SecondBackups, provided that State.Revision is current. It keeps the cluster's
// revision and changes only BackupsTopic, so that it does not wake the failover loop.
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
	current := old.For(c.State.Second).BackupState().Revision
	if err := expectRevision("the backup state of "+c.Cluster, &c.State.Revision, current); err != nil {
		return err
	}

	next := *old
	c.State.Revision = t.index
	next.SetBackupState(c.State)
	t.put(clustersTable, &next)
	t.touch(BackupsTopic)
	return nil
}

// keepBackups carries over the fields about backups that a spec cannot change. Another repository ends the series.
func keepBackups(t *tx, old, next *model.Cluster) {
	next.Status.Data.Backups = old.Status.Data.Backups
	next.Status.Restore = old.Status.Restore
	next.Status.Replaced = old.Status.Replaced
	next.Status.Data.Cutover = old.Status.Data.Cutover
	next.Status.Data.SecondBackups = old.Status.Data.SecondBackups
	next.Status.Created = old.Status.Created
	next.Status.KeyChanged = old.Status.KeyChanged
	if old.Revision == 0 {
		next.Status.Created = t.at
		return
	}
	next.Status.Data.Origin = old.Status.Data.Origin

	repositories := func(c *model.Cluster) (model.Repository, model.Repository) {
		return c.Spec.Backup.Repository, c.Spec.Backup.Second.Repository
	}
	first, second := repositories(old)
	nextFirst, nextSecond := repositories(next)
	if first.EncryptionSecret != nextFirst.EncryptionSecret || old.Team != next.Team ||
		second.URL != "" && second.EncryptionSecret != nextSecond.EncryptionSecret {
		next.Status.KeyChanged = t.at
	}

	for _, view := range old.Repositories() {
		if next.At(view.Spec.Backup.Repository) == nil {
			t.endSeriesOf(view, model.EndedByRepository)
		}
	}
	if old.Team != next.Team {
		t.moveHistory(old.Name, old.Team, next.Team)
	}

	for _, isSecond := range []bool{false, true} {
		view := next.For(isSecond)
		repository := view.Spec.Backup.Repository
		if repository.SameLocation(old.For(isSecond).Spec.Backup.Repository) {
			continue
		}
		if swapped := old.At(repository); swapped != nil {
			state := swapped.BackupState()
			state.Second = isSecond
			state.Revision = t.index
			next.SetBackupState(state)
		} else {
			next.SetBackupState(t.resumeSeriesOf(view, t.systemID(next.Name), true))
		}
	}
}

// CopySource returns the cluster that a live clone may still copy. That ends once the clone has its data, or if the
// name of the source passes to other data.
func (s *State) CopySource(clone *model.Cluster) (model.Cluster, bool) {
	if clone.Status.Data.Origin == nil || !clone.Status.Data.Origin.Live || clone.Deleted != nil {
		return model.Cluster{}, false
	}

	own, _ := s.Leadership(clone.Name)
	source, exists := s.Cluster(clone.Status.Data.Origin.Clone.Cluster)
	l, _ := s.Leadership(source.Name)
	same := exists && source.Deleted == nil && source.UID(l.SystemID) == clone.Status.Data.Origin.Clone.UID
	return source, same && own.SystemID == ""
}
