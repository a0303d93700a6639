package raftstore

import "github.com/pgctl/pgctl/node/model"

// SetBackups replaces Cluster.Backups, provided that State.Revision is current. It changes neither the cluster's
// revision nor any topic, so that progress reports do not wake the failover loop.
type SetBackups struct {
	Cluster string            `json:"cluster"`
	State   model.BackupState `json:"state"`
}

func (SetBackups) kind() string { return "backups.set" }

func (SetBackups) minLevel() int { return 3 }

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
	return nil
}

// keepBackups carries over the fields about backups that a spec cannot change. A new repository starts out empty.
func keepBackups(old, next *model.Cluster) {
	if old.Revision != 0 {
		next.Origin = old.Origin
	}
	from, to := old.Spec.Backup.Repository, next.Spec.Backup.Repository
	next.Backups = nil
	if from.URL == to.URL && from.Endpoint == to.Endpoint {
		next.Backups = old.Backups
	}
}
