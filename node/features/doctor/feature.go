package doctor

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/server"
)

// New returns the feature that lists what an installation lacks for production.
func New(env feature.Env, statuses func(server.View) []api.ClusterStatus) feature.Feature {
	deps := Deps{HostStatus: env.HostStatus, Statuses: statuses, Servers: env.Store.Servers}
	return feature.Feature{Routes: routes(deps)}
}
