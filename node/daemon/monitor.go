package daemon

import (
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/features/metrics"
	"github.com/pgctl/pgctl/node/features/pgviews"
	"github.com/pgctl/pgctl/node/features/whatif"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore"
)

// newSampler creates the sampler of the instances that the store assigns to this host.
func (d *daemon) newSampler(deps instance.Deps) *monitor.Sampler {
	cfg := d.config
	var targets []monitor.Target
	var listed uint64

	return monitor.New(monitor.Options{
		Host:        cfg.Name,
		Log:         d.log,
		HistoryDir:  cfg.HistoryDir(),
		LoadDir:     cfg.LoadDir(),
		HistoryAge:  time.Duration(cfg.Monitor.HistoryHours) * time.Hour,
		HistorySize: int64(cfg.Monitor.HistorySizeMB) << 20,
		Targets: func() []monitor.Target {
			state := d.store.State()
			if changed := state.Changed(raftstore.HostTopic(cfg.Name)); changed != listed {
				targets = sampledInstances(state, cfg.Name)
				listed = changed
			}
			return targets
		},
		Locate: func(name string) (*control.Instance, error) {
			state := d.store.State()
			i, _ := state.Instance(name)
			cluster, ok := state.Cluster(i.Cluster)
			if !ok || i.Host != cfg.Name {
				return nil, model.Errorf(model.CodeNotFound, "instance %s is not on this host", name)
			}
			return deps.Locate(i, cluster)
		},
		MemberName: func(cluster, name string) string {
			incarnation, _, ok := model.ParseMemberName(name)
			for i := range d.store.State().Instances(cluster) {
				if ok && i.Incarnation == incarnation {
					return i.Name
				}
			}
			return name
		},
	})
}

func (d *daemon) loads() pgviews.Loads {
	return pgviews.Loads{
		Host:       d.config.Name,
		Store:      d.store,
		Peers:      d.peers,
		Sampler:    d.sampler,
		LiveStatus: d.live.Instances,
	}
}

func (d *daemon) whatIf() whatif.Deps {
	return whatif.Deps{HostStatus: d.node.Observer.Hosts, View: d.node.CurrentView, Servers: d.store.Servers}
}

func (d *daemon) metricSources() metrics.Sources {
	return metrics.Sources{
		Host:             d.config.Name,
		Version:          d.version,
		IsServer:         d.config.Cluster.Server,
		Store:            d.store,
		Sampler:          d.sampler,
		Identity:         d.identity,
		Jobs:             d.node.Jobs,
		HostStatus:       d.node.Observer.Hosts,
		Risks:            d.whatIf().Risks,
		SnapshotFailures: d.snapshots.Failures,
		Volumes:          d.volumes.Usage,
		Controllers:      d.controllers.Stats,
		Statuses:         func(view server.View) []api.ClusterStatus { return backend.Statuses(view, d.live) },
	}
}

func sampledInstances(state *raftstore.State, host string) (targets []monitor.Target) {
	for i := range state.InstancesOf(host) {
		cluster, _ := state.Cluster(i.Cluster)
		targets = append(targets, monitor.Target{
			Name:        i.Name,
			Cluster:     i.Cluster,
			ClusterID:   cluster.ID,
			Team:        cluster.Team,
			Incarnation: i.Incarnation,
		})
	}
	return targets
}
