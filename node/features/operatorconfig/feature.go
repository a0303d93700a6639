package operatorconfig

import (
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that applies a file of settings. It accepts those that all declares.
func New(env feature.Env, all feature.Feature) feature.Feature {
	return feature.Feature{Routes: routes(env.Store, settings.NewRegistry(all.Settings...), all.Secrets)}
}
