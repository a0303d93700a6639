package slots

import (
	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that manages replication slots.
func New(env feature.Env) feature.Feature {
	return feature.Feature{Routes: Routes(env.Store)}
}
