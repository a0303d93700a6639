// Package incidents measures the outages of a cluster, and tells each failover, switchover and outage as one item.
//
// An account is a pure function of the event log, the timeline records, the operations, the audit log and the current
// status. It is computed when somebody asks, so nothing is stored and no failover waits for it.
package incidents

import (
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const defaultLimit = 20

// New returns the feature that records outages and serves incidents.
func New(env feature.Env, reporter backend.Reporter) feature.Feature {
	route := server.Route{
		Method: http.MethodGet, Path: "/clusters/{name}/incidents", Role: model.Viewer, Scope: server.ScopeCluster,
		MoreForOperators: true, // only servers have the audit log
		Handler:          func(w http.ResponseWriter, r *http.Request) error { return list(w, r, reporter) },
		Doc: server.Doc{
			ID: "listIncidents", Summary: "Tell the failovers, outages and operations that have stopped or changed a cluster",
			Params:   []string{server.SinceDoc, "limit=20: how many of the latest to return; default 20, or all with since"},
			Response: api.Incidents{},
		},
	}
	return feature.Feature{Routes: []server.Route{route}, Services: outageServices(env, reporter)}
}

func list(w http.ResponseWriter, r *http.Request, reporter backend.Reporter) error {
	since, limit, err := server.ReadRecent(r, defaultLimit)
	if err != nil {
		return err
	}
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}

	live := awaitExamination(r.Context(), func() []api.LiveStatus { return reporter.LiveStatus(c.Name) })
	events := reporter.Store.State().Events(fsm.EventFilter{Cluster: c.Name}) // with that of the examination

	f := facts{
		now:      time.Now().UTC(),
		events:   events,
		data:     c.Status.Data,
		status:   reporter.StatusFromLeader(r.Context(), view.State, c),
		live:     live,
		problems: health.AllProblems(reporter.Features.Health),

		operations: view.State.Operations(c.Name),
	}
	for e := range view.State.AuditEntriesAfter(0) {
		if e.Cluster == c.Name && (e.ClusterID == c.ID || e.ClusterID == "") {
			f.audit = append(f.audit, e)
		}
	}

	f.leadership, _ = view.State.Leadership(c.Name)
	current := c.Generation(f.leadership, slices.Collect(view.State.Instances(c.Name)))
	for _, g := range append(slices.Clone(c.Status.Replaced), current) {
		f.records = append(f.records, g.Leadership.History...)
		f.instances = append(f.instances, g.Instances...)
	}

	all := slices.DeleteFunc(f.incidents(limit), func(i api.Incident) bool {
		ended := i.Began.Add(time.Duration(i.WaitMs) * time.Millisecond)
		return !i.Ongoing && ended.Before(since)
	})
	return server.WriteJSON(w, view.Meta, api.Incidents{Meta: view.Meta, Incidents: all})
}
