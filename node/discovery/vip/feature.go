package vip

import (
	"path/filepath"

	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that allocates virtual IPs and moves them with the roles of instances.
func New(env feature.Env) feature.Feature {
	allocator := &Allocator{Store: env.Store, Peers: env.Peers, HostStatus: env.HostStatus, LiveStatus: env.LiveStatus}
	f := feature.Feature{
		Routes:            routes(env.Store),
		Methods:           map[string]peer.Method{MethodProbe: peer.Handle(peer.ServersOnly, Probe)},
		LeaderControllers: []service.Controller{allocator.Allocation(), allocator.Assignment()},
		Health:            []health.Rules{healthRules()},
	}

	if env.Config.OwnsNetwork() {
		holder := &Holder{
			Host:        env.Config.Name,
			Store:       env.Store,
			ClaimsFile:  filepath.Join(env.Config.RuntimeDir(), "virtual-ips.json"),
			RecordEvent: env.RecordEvent,
			Log:         env.Log,
		}
		tickler := &Tickler{
			Host:     env.Config.Name,
			Store:    env.Store,
			Handover: env.Handover,
			File:     filepath.Join(env.Config.DataDir, "virtual-ip-connections.json"),
			Log:      env.Log,
		}
		f.HostControllers = []service.Controller{
			holder.Controller(),
			guardController(holder.Host, holder.ClaimsFile),
			tickler.Controller(),
		}
		f.Details = []feature.DetailsFunc{holder.AddDetails}
	}
	return f
}
