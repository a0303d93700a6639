// Package problems records an event when a problem begins, worsens or ends. Any problem that the status of a cluster or
// of the installation lists thus reaches the event log and the webhooks, with the same code, severity and runbook.
package problems

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// New returns the feature.
func New(env feature.Env, reporter backend.Reporter) feature.Feature {
	suffering := &sufferers{byCluster: map[string]sufferer{}}
	controller := service.Controller{
		Name:    "problem-events",
		Topics:  []fsm.Topic{fsm.ClustersTopic},
		Pause:   time.Second,
		Workers: 1, // the loss of a host must not flood Raft while failovers need it
		Keys:    subjects,
		New: func(key service.Key) service.Step {
			a := &announcer{store: env.Store, cluster: key.Cluster}
			a.check = func(state *fsm.State) (api.ClusterStatus, bool) {
				if key.Cluster == "" {
					return checkInstallation(reporter, state, suffering, a.tracker), true
				}
				return checkCluster(reporter, state, suffering, key.Cluster)
			}
			return a.step
		},
	}
	return feature.Feature{
		LeaderControllers: []service.Controller{controller},
		Health:            []health.Rules{{Owner: "problems", Problems: catalog}},
	}
}

// subjects returns a key for each cluster, and the zero key for the installation.
func subjects(state *fsm.State) service.Keys {
	keys := service.Keys{{}: 0}
	for c := range state.Clusters() {
		keys[service.Key{Cluster: c.Name, Name: fmt.Sprint(c.ID)}] = 0 // with the ID, a namesake starts afresh
	}
	return keys
}

// checkInstallation returns its health and its problems, with those that many clusters share.
func checkInstallation(reporter backend.Reporter, state *fsm.State, s *sufferers, t *problemTracker) api.ClusterStatus {
	exists := func(name string) bool {
		_, found := state.Cluster(name)
		return found
	}
	status := reporter.InstallationStatus(state)
	return api.ClusterStatus{
		Health: status.Health, Problems: slices.Concat(status.Problems, s.shared(exists, t.isAnnounced)),
		NoHeartbeats: len(reporter.HostStatus()) == 0,
	}
}

// checkCluster returns the status of a cluster, or false if it does not exist.
func checkCluster(reporter backend.Reporter, state *fsm.State, s *sufferers, name string) (api.ClusterStatus, bool) {
	cluster, exists := state.Cluster(name)
	if !exists {
		return api.ClusterStatus{}, false
	}
	status := reporter.ClusterStatus(state, &cluster)
	s.note(&cluster, status)
	return status, true
}
