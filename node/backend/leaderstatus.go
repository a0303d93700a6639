package backend

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Servers can receive different heartbeats, and only the Raft leader acts on its own. So a person who asks any daemon
// gets the leader's judgment, or is told that it could not be had.

// catchUpTimeout bounds the wait for the state that the Raft leader has judged.
const catchUpTimeout = 300 * time.Millisecond

type statusRequest struct {
	Clusters []string `json:"clusters"`
	Refresh  bool     `json:"refresh"` // their instances report first
}

// Report is the health of some clusters and of the installation at one moment.
type Report struct {
	Index        uint64                 `json:"index"` // of the state that was judged
	Clusters     []api.ClusterStatus    `json:"clusters"`
	Installation api.InstallationStatus `json:"installation"`
}

func (r *Report) raftProblems() (found []api.Problem) {
	for _, p := range r.Installation.Problems {
		if health.AffectsFailover(p) {
			found = append(found, p)
		}
	}
	return found
}

// ReportOn returns the health of the installation and the clusters in view, by name, as the Raft leader sees it. If
// that does not answer within two seconds, the result is this daemon's partial view.
func (r Reporter) ReportOn(ctx context.Context, view server.View) Report {
	var request statusRequest
	for c := range view.Clusters() {
		request.Clusters = append(request.Clusters, c.Name)
	}
	return r.report(ctx, view.State, request)
}

// StatusFromLeader is like ReportOn for one cluster.
func (r Reporter) StatusFromLeader(ctx context.Context, state *fsm.State, c *model.Cluster) api.ClusterStatus {
	report := r.report(ctx, state, statusRequest{Clusters: []string{c.Name}})
	if len(report.Clusters) == 0 { // it has been purged meanwhile
		return r.ClusterStatus(state, c)
	}
	return report.Clusters[0]
}

// healthOf implements server.Options.HealthOf with the judgment of the Raft leader.
func (r Reporter) healthOf(ctx context.Context, state *fsm.State, clusters []string) map[string]api.Level {
	levels := map[string]api.Level{}
	for _, c := range r.report(ctx, state, statusRequest{Clusters: clusters}).Clusters {
		levels[c.Name] = c.Health
	}
	return levels
}

func (r Reporter) report(ctx context.Context, state *fsm.State, request statusRequest) Report {
	if r.Store.IsLeader() {
		return r.ownReport(ctx, state, request)
	}

	var report Report
	err := membership.AskLeader(ctx, r.Store, r.Peers, methodStatus, request, &report)
	if err != nil {
		r.partial = r.Host + " cannot reach a Raft leader, and tells only what it sees itself"
		return r.ownReport(ctx, r.Store.State(), request)
	}
	if report.Index < state.Index() || len(report.Clusters) != len(request.Clusters) { // a change is on its way
		return r.ownReport(ctx, state, request)
	}

	// The client may go on to read here what the status has told it.
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, _ = r.Store.Wait(ctx, report.Index-1, fsm.Everything) // a later read is then as stale as any other
	return report
}

func (r Reporter) ownReport(ctx context.Context, state *fsm.State, request statusRequest) Report {
	report := Report{Index: state.Index(), Clusters: []api.ClusterStatus{}}
	for _, name := range request.Clusters {
		c, exists := state.Cluster(name)
		if !exists {
			continue
		}
		if request.Refresh {
			r.refresh(ctx, name)
		}
		status := r.ClusterStatus(state, &c)
		status.Partial = r.partial // a change that is on its way to the Raft leader needs no warning
		report.Clusters = append(report.Clusters, status)
	}
	report.Installation = r.InstallationStatus(state)
	return report
}

func (r Reporter) serve(ctx context.Context, _ string, request statusRequest) (Report, error) {
	if !r.Store.IsLeader() {
		return Report{}, model.Errorf(model.CodeUnavailable, "this host is not the Raft leader")
	}
	return r.ownReport(ctx, r.Store.State(), request), nil
}

// refresh brings the heartbeat data of one cluster up to date. It waits for no host that is silent.
func (r Reporter) refresh(ctx context.Context, cluster string) {
	if r.Node == nil {
		return
	}
	hosts := r.HostStatus()
	r.Node.Refresh(ctx, cluster, func(host string) bool {
		status, heard := hosts[host]
		return !heard || status.Age > ha.ContactTimeout
	})
}
