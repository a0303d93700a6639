package tokens

import (
	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that issues and revokes API tokens.
func New(env feature.Env) feature.Feature {
	return feature.Feature{Routes: routes(env.Store)}
}
