package clones

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that places thin clones and deletes expired ones. space returns the size of a storage pool of
// this host.
func New(env feature.Env, space func(pool string) (model.PoolSpace, error)) feature.Feature {
	return feature.Feature{
		HostControllers:   []service.Controller{SpaceGuard(env.Config.Name, env.Store, space)},
		LeaderControllers: []service.Controller{Expirer(env.Store)},
		Planner:           feature.Planner{Prepare: []feature.Step{prepare, checkMask}},
		Health:            []health.Rules{healthRules()},
	}
}
