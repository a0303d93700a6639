package drop

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/teams"
)

// New returns the feature that drops roles and databases.
func New(env feature.Env) feature.Feature {
	deps := Deps{Store: env.Store, Locate: env.Postgres.Locate, RoleOrigin: teams.NewDeps(env).Origin}
	return feature.Feature{InstanceRoutes: routes(deps)}
}
