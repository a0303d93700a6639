package repositories

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// uses lists the ways to reach repositories by model.RepositoryLocation.String.
type uses map[string][]backups.Use

func (all uses) add(u backups.Use) {
	if (model.Backup{Repository: u.Repository}).Enabled() {
		location := u.Repository.Location().String()
		all[location] = append(all[location], u)
	}
}

func (all uses) addCluster(c *model.Cluster) {
	for _, r := range c.Repositories() {
		all.add(backups.UseBy(c, r.Spec.Repository))
	}
}

// hostUses returns the uses by the clusters that have an instance on a host.
func hostUses(state *fsm.State, host string) uses {
	all := uses{}
	for i := range state.InstancesOf(host) {
		c, _ := state.Cluster(i.Cluster)
		all.addCluster(&c)
	}
	return all
}

// settingUses returns the uses by the installation's settings. Only teams have credentials for a default bucket.
func settingUses(state *fsm.State) uses {
	all := uses{}
	all.add(backups.Use{Repository: kits.SnapshotRepository(state), Owner: model.Installation})
	if u := (backups.Use{Repository: backups.DefaultRepository(state), Owner: model.Installation}); !u.IsS3() {
		all.add(u)
	}
	return all
}

// allUses returns every use that may still write or delete.
func allUses(state *fsm.State) uses {
	all := settingUses(state)
	for c := range state.Clusters() {
		all.addCluster(&c)
	}
	for e := range state.EarlierSeries() {
		all.add(backups.Use{Repository: e.Repository, Owner: e.Owner(), OSUser: e.OSUser})
	}
	return all
}
