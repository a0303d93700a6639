package advice

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/peer"
)

// New returns the feature that gives advice on indexes, queries and vacuum. volumes returns the use of the volumes of a
// local instance.
func New(env feature.Env, volumes func(instance string) []model.VolumeUsage) feature.Feature {
	collector := Collector{
		Host:     env.Config.Name,
		Store:    env.Store,
		Handle:   env.Handle,
		SampleAt: env.Sampler.At,
		Volumes:  volumes,
	}
	return feature.Feature{
		Routes:   routes(env.Peers),
		Methods:  map[string]peer.Method{MethodFacts: collector.Method()},
		Settings: declaredSettings(),
	}
}
