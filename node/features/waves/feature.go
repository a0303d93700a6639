// Package waves brings one change to many clusters, a wave at a time, and halts if their applications suffer.
//
// A rollout is one row of the store, so a new Raft leader goes on where the last has stopped. It changes clusters only
// through the REST API, as a person would. It takes nothing back by itself, and no failover or repair consults it.
package waves

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// A Change is how one model.FleetWork reaches the clusters.
type Change struct {
	// Make is called for a cluster of the current wave until the change is in effect there. It reports whether state
	// shows that the change was made, and otherwise makes it if that is due. A refusal halts the rollout; after an error
	// with model.CodeUnavailable or model.CodeConflict it is called again.
	Make func(ctx context.Context, state *fsm.State, r *model.FleetRollout, c *model.Cluster) (made bool, _ error)
	// Lacking returns the clusters that do not have the change, including those that have come since. It may be nil.
	Lacking func(state *fsm.State, r *model.FleetRollout) []string
}

// StatusFunc returns the health of a cluster, as this daemon sees it.
type StatusFunc func(*fsm.State, *model.Cluster) api.ClusterStatus

// New returns the feature. changes has the kinds of work that other features contribute.
func New(
	env feature.Env, apiHandler http.Handler, status StatusFunc, changes map[model.FleetWork]Change,
) feature.Feature {
	rest := client.NewInProcess(server.Transport{Handler: apiHandler})
	changes[model.FleetRestart] = restarts(rest)
	changes[model.FleetUpgrade] = restarts(rest)

	d := Deps{Store: env.Store, Status: status, Applications: rest, Changes: changes}
	return feature.Feature{
		Routes:            routes(env.Store),
		LeaderControllers: []service.Controller{d.Controller()},
		Settings:          []settings.Declaration{declaredWaves, defaultWait},
	}
}
