package slots

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
)

// New returns the feature that manages replication slots.
func New(env feature.Env) feature.Feature {
	return feature.Feature{Routes: routes(env.Store), Health: []health.Rules{healthRules()}}
}
