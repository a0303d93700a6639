package doctor

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/server"
)

// New returns the feature that lists what an installation lacks for production.
func New(
	env feature.Env, statuses func(server.View) []api.ClusterStatus, scrapers func() []model.Caller,
) feature.Feature {
	deps := Deps{
		Host:       env.Config.Name,
		Cipher:     env.Store,
		HostStatus: env.HostStatus,
		Statuses:   statuses,
		Servers:    env.Store.Servers,
		Scrapers:   scrapers,
	}
	return feature.Feature{Routes: routes(deps), Settings: []settings.Declaration{prometheusTeams}}
}
