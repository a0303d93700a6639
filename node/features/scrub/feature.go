package scrub

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that finds and repairs damaged pages.
func New(env feature.Env) feature.Feature {
	agent := Agent{
		Host: env.Config.Name, Store: env.Store, Local: env.Node.Local, Locate: env.Handle, LiveStatus: env.LiveStatus,
	}
	scheduler := Scheduler{
		Store: env.Store, LiveStatus: env.LiveStatus, HostStatus: env.HostStatus, ChangePrimary: env.Node.RequestLeaderChange,
	}

	return feature.Feature{
		Routes:            routes(env.Store),
		HostControllers:   []service.Controller{agent.Controller()},
		LeaderControllers: []service.Controller{scheduler.Controller()},
		Operations:        operations.Kinds{model.OpScrub: {Track: Track, Cancel: operations.Withdraw}},
		Settings:          declaredSettings(),
		Health:            []health.Rules{healthRules()},
	}
}
