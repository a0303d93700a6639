package changes

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/logs"
)

// New returns the feature that finds changes in the WAL, and in the logs who made them.
func New(env feature.Env, reader *logs.Reader) feature.Feature {
	finder := &Finder{
		Host:      env.Config.Name,
		Store:     env.Store,
		Peers:     env.Peers,
		Handle:    env.Handle,
		SearchLog: reader.Search,
		SampleAt:  env.Sampler.At,
	}
	return feature.Feature{Routes: routes(finder), Methods: finder.Methods()}
}
