package doctor

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// New returns the feature that lists what an installation lacks for production.
func New(
	env feature.Env, report func(context.Context, server.View) backend.Report,
	servers func() ([]raftstore.ServerInfo, error), scrapers func() []model.Caller,
) feature.Feature {
	deps := Deps{
		Host:     env.Config.Name,
		Cipher:   env.Store,
		Report:   report,
		Servers:  servers,
		Scrapers: scrapers,
		Try:      trials{env}.onAll,
	}
	return feature.Feature{
		Routes:   routes(deps),
		Methods:  map[string]peer.Method{methodTry: peer.Handle(peer.ServersOnly, trials{env}.here)},
		Settings: []settings.Declaration{prometheusTeams},
	}
}
