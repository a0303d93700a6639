package daemon

import (
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// newSampler creates the sampler of the instances that the store assigns to this host.
func (d *daemon) newSampler(deps instance.Deps) *monitor.Sampler {
	cfg := d.config
	var targets []monitor.Target
	var listed uint64

	return monitor.New(monitor.Options{
		Host:        cfg.Name,
		Log:         d.log,
		Overloaded:  d.budget.Overloaded,
		HistoryDir:  cfg.HistoryDir(),
		LoadDir:     cfg.LoadDir(),
		HistoryAge:  time.Duration(cfg.Monitor.HistoryHours) * time.Hour,
		HistorySize: int64(cfg.Monitor.HistorySizeMB) << 20,
		Targets: func() []monitor.Target {
			state := d.store.State()
			if changed := state.Changed(fsm.HostTopic(cfg.Name)); changed != listed {
				targets = sampledInstances(state, cfg.Name)
				listed = changed
			}
			return targets
		},
		Locate: func(name string) (*control.Handle, error) {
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

func sampledInstances(state *fsm.State, host string) (targets []monitor.Target) {
	for i := range state.InstancesOf(host) {
		cluster, _ := state.Cluster(i.Cluster)
		targets = append(targets, monitor.Target{
			Name:        i.Name,
			Cluster:     i.Cluster,
			ClusterID:   cluster.ID,
			Team:        cluster.Team,
			Incarnation: i.Incarnation,
			Stopped:     i.Desired == model.DesiredStopped,
		})
	}
	return targets
}
