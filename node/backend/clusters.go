package backend

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// clusters implements [server.Writer].
type clusters struct {
	store   *raftstore.Store
	secrets *identity.Secrets
	live    *Live
	units   bool // see Deps.Units
}

// PutCluster stores a cluster together with the passwords of its new roles, which are generated unless a secret
// provides them.
func (c *clusters) PutCluster(ctx context.Context, cluster model.Cluster, takeOver bool) (uint64, error) {
	// The plan did not see the clusters that precede this one in the same manifest.
	if err := checkDNSNames(c.store.State(), &cluster); err != nil {
		return 0, err
	}
	generated, err := c.secrets.GenerateMissing(ctx, cluster)
	if err != nil {
		return 0, err
	}
	passwords, adopted, err := secrets.Adopt(c.store, c.store.State(), &cluster, generated)
	if err != nil {
		return 0, err
	}
	cluster.OSUser = c.proposeOSUser(cluster.Name)
	return c.commitWithRoom(ctx, cluster, func(cluster model.Cluster) (uint64, error) {
		put := raftstore.PutCluster{Cluster: cluster, Expect: &cluster.Revision, Secrets: passwords, TakeOver: takeOver}
		return server.Commit(ctx, c.store, append(adopted, put)...)
	})
}

// proposeOSUser returns the OS user to ask for in case the cluster is new, or 0.
func (c *clusters) proposeOSUser(cluster string) model.OSUser {
	if !c.units || !teams.Isolation.Get(c.store.State().SettingValue) {
		return 0
	}
	return model.PreferredOSUser(cluster)
}

// DeleteCluster marks a cluster as deleted. Deleting it again restarts the retention period.
func (c *clusters) DeleteCluster(
	ctx context.Context, name string, keep time.Duration, claim api.Claim,
) (uint64, error) {
	deletion := raftstore.DeleteCluster{Name: name, Keep: keep, Source: claim.Source, TakeOver: claim.TakeOver}
	if cluster, ok := c.store.State().Cluster(name); ok && cluster.Deleted != nil {
		return server.Commit(ctx, c.store, raftstore.UndeleteCluster{
			Name: name, Source: claim.Source, TakeOver: claim.TakeOver,
		}, deletion)
	}
	return server.Commit(ctx, c.store, deletion)
}

func (c *clusters) Undelete(ctx context.Context, name string, claim api.Claim) (uint64, error) {
	return server.Commit(ctx, c.store, raftstore.UndeleteCluster{
		Name: name, Source: claim.Source, TakeOver: claim.TakeOver,
	})
}
