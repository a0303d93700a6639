package raftstore

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

var instancesTable = newTable("instances",
	func(i *model.Instance) string { return instanceKey(i.Cluster, i.Name) })

// instanceKey returns a key that sorts instances by cluster.
func instanceKey(cluster, name string) string { return cluster + "\x00" + name }

// clusterOf returns the cluster part of an instance name, CLUSTER-N.
func clusterOf(instance string) string {
	return instance[:max(strings.LastIndexByte(instance, '-'), 0)]
}

// SetInstances atomically adds, updates and removes instance assignments of a cluster.
type SetInstances struct {
	Cluster string           `json:"cluster"`
	Put     []model.Instance `json:"put,omitempty"`    // with the expected Revision; 0: must not exist
	Remove  []string         `json:"remove,omitempty"` // names
}

func (c SetInstances) check() error {
	if err := checkName("cluster", c.Cluster, maxClusterName); err != nil {
		return err
	}
	for _, i := range c.Put {
		if err := checkName("name", i.Name, maxHostName); err != nil {
			return err
		}
		if i.Cluster != c.Cluster || clusterOf(i.Name) != c.Cluster {
			return model.Errorf(model.CodeInvalid, "instance %s of cluster %.80q does not belong to %s",
				i.Name, i.Cluster, c.Cluster).At("put")
		}
		if err := checkName("host", i.Host, maxHostName); err != nil {
			return err
		}
	}
	return nil
}

func (c SetInstances) apply(t *tx) error {
	cluster, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}
	if err := checkRoomForNew(t, cluster, c.Put); err != nil {
		return err
	}
	for _, name := range c.Remove {
		old := find[model.Instance](t, instancesTable, instanceKey(c.Cluster, name))
		if old == nil {
			return model.Errorf(model.CodeNotFound, "instance %s does not exist", name).At("remove")
		}
		t.drop(instancesTable, old)
		t.discardCanceledCopy(old)
		t.touch(HostTopic(old.Host))
		if err := t.retire(old); err != nil {
			return err
		}
	}
	for _, next := range c.Put {
		revision, host := uint64(0), ""
		if old := find[model.Instance](t, instancesTable, instanceKey(c.Cluster, next.Name)); old != nil {
			if err := t.recordRequests(*old, next); err != nil {
				return err
			}
			revision, host = old.Revision, old.Host
			t.touch(HostTopic(old.Host))
		}
		if err := expectRevision("instance "+next.Name, &next.Revision, revision); err != nil {
			return err
		}
		if next.Host != host {
			if err := checkHostAllowed(t, cluster, next.Host); err != nil {
				return err
			}
		}
		next.Revision = t.index
		t.put(instancesTable, &next)
	}
	releaseReserved(t, cluster)
	t.touchCluster(c.Cluster)
	return nil
}
