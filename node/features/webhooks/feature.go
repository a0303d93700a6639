package webhooks

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that posts events to webhooks.
func New(env feature.Env, status StatusFunc) feature.Feature {
	return feature.Feature{
		Routes:            routes(env.Store),
		LeaderControllers: []service.Controller{Controller(env.Store), problemController(env.Store, status)},
		Settings:          declaredSettings(),
	}
}
