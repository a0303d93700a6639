package daemon

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/service"
)

// newFeatures returns all features, joined. No other file of the daemon imports one.
func (d *daemon) newFeatures(instances instance.Deps) feature.Feature {
	env := feature.Env{
		Config:      d.config,
		Log:         d.log,
		Clock:       clock.SinceBoot,
		RecordEvent: d.events.record,
		Store:       d.store,
		CaughtUp:    d.catchUp.done,
		Secrets:     d.namedSecrets,
		Peers:       d.peers,
		HostStatus:  d.live.Hosts,
		LiveStatus:  d.live.Instances,
		Node:        d.node,
		Jobs:        d.node.Jobs,
		Budget:      d.budget,
		Sampler:     d.sampler,
		Postgres: feature.Postgres{
			Units:      instances.Units,
			Versions:   instances.Versions,
			Locate:     instances.Locate,
			NewBuild:   instances.NewBuild,
			Credential: instances.Credential,
			Passwords:  instances.Passwords,
			TLS:        instances.TLS,
			Outboxes:   instances.Outboxes,
		},
	}

	caFingerprint := sha256.Sum256(d.identity.CACertificates()[0].Raw)
	return features.All(env, features.Daemon{
		Raft:             d.store,
		Version:          d.version,
		Installation:     hex.EncodeToString(caFingerprint[:6]),
		API:              http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { d.api.ServeHTTP(w, r) }),
		Identity:         d.identity,
		SecretKeys:       d.secretKeys,
		Controllers:      d.controllers,
		Parameters:       d.parameters,
		Janitor:          d.janitor,
		InstanceExpiries: d.instanceTLS.Expiries,
		FailoverView:     d.node.CurrentView,
		GossipKeys:       func() (current, retired [][]byte) { return d.keyring.Installed() }, // it is created later
		PgBouncerVersion: d.versions.pgBouncerVersion,
	})
}

// withFeatures returns deps with what f adds to every instance.
func withFeatures(deps instance.Deps, f feature.Feature) instance.Deps {
	deps.Background = f.Reconcilers
	deps.Hooks = f.Hooks.Instance

	coreChanged := deps.InputsChanged
	deps.InputsChanged = func(cluster string) uint64 {
		index := coreChanged(cluster)
		for _, changed := range f.ConfigInputs {
			index = max(index, changed(cluster))
		}
		return index
	}
	return deps
}

// featureServices lists the background tasks of the features.
func (d *daemon) featureServices() []service.Service {
	services := slices.Clone(d.features.Services)
	for _, c := range d.features.EarlyControllers {
		services = append(services, d.controllers.Service(c))
	}
	for _, c := range d.features.HostControllers {
		services = append(services, d.onHost(c))
	}
	for _, c := range d.features.LeaderControllers {
		services = append(services, d.onLeader(c))
	}
	return services
}
