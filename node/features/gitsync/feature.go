package gitsync

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that applies the manifests in git repositories. See [Syncer] for the arguments.
func New(
	env feature.Env, apiHandler http.Handler, prepare func(ctx context.Context, major int, sets []map[string]string),
) feature.Feature {
	syncer := &Syncer{Store: env.Store, API: apiHandler, Prepare: prepare}
	return feature.Feature{
		Routes:            routes(env.Store, syncer),
		LeaderControllers: []service.Controller{syncer.Controller()},
		Secrets:           secrets.Checks{Installation: SecretUses},
	}
}
