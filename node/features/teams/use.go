package teams

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	methodUse  = "teams.use"
	useTimeout = 2 * time.Second // for a host's answer
)

// measuredUse is what only the hosts know, and no heartbeat carries. A viewer may see all of it.
type measuredUse struct {
	Instances map[string]monitor.Use  `json:"instances"` // by name
	Series    map[string]backups.Size `json:"series"`    // by backups.SizeKey
}

// useMeter collects a measuredUse.
type useMeter struct {
	feature.Env
	sizes *backups.Sizes
}

func (m useMeter) local(context.Context, string, struct{}) (measuredUse, error) {
	use := measuredUse{Series: m.sizes.All()}
	if m.Sampler != nil {
		use.Instances = m.Sampler.Uses()
	}
	return use, nil
}

// askHosts returns the measurements of the hosts that answer.
func (m useMeter) askHosts(ctx context.Context, state *fsm.State) measuredUse {
	ctx, cancel := context.WithTimeout(ctx, useTimeout)
	defer cancel()

	hosts := slices.Collect(state.Hosts())
	answers := make([]measuredUse, len(hosts))
	service.Each(hosts, func(n int, host model.Host) {
		if host.Name == m.Config.Name {
			answers[n], _ = m.local(ctx, host.Name, struct{}{}) // it cannot fail
		} else if m.Peers != nil {
			_ = m.Peers.Call(ctx, host.API, methodUse, struct{}{}, &answers[n]) // the report counts what it lacks
		}
	})

	all := measuredUse{Instances: map[string]monitor.Use{}, Series: map[string]backups.Size{}}
	for n, answer := range answers {
		maps.DeleteFunc(answer.Instances, func(name string, _ monitor.Use) bool {
			i, _ := state.Instance(name)
			return i.Host != hosts[n].Name
		})
		maps.Copy(all.Instances, answer.Instances)
		for key, size := range answer.Series {
			if size.At.After(all.Series[key].At) {
				all.Series[key] = size
			}
		}
	}
	return all
}
