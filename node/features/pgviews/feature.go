package pgviews

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/instance"
)

// New returns the feature that shows what instances are doing, and their load history.
func New(env feature.Env) feature.Feature {
	loads := Loads{
		Host:       env.Config.Name,
		Store:      env.Store,
		Peers:      env.Peers,
		Sampler:    env.Sampler,
		LiveStatus: env.LiveStatus,
	}
	return feature.Feature{
		Routes:         loads.Routes(),
		InstanceRoutes: routes(env.Sampler),
		Methods:        loads.Methods(),
		Reconcilers:    []instance.BackgroundReconciler{StatementsReconciler()},
	}
}
