package backend

import (
	"iter"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// A Reporter works out the status of clusters and of the installation. All fields except Node are required.
type Reporter struct {
	Host       string // of this daemon
	Store      *raftstore.Store
	Members    func() ([]raftstore.ServerInfo, error) // see Deps.Members
	Peers      *peer.Client
	Node       *node.Node
	HostStatus func() map[string]ha.HostStatus
	LiveStatus func(cluster string) []api.LiveStatus
	Features   *feature.Feature // all of them, joined

	partial string // see api.ClusterStatus.Partial
}

func (d *Deps) reporter() Reporter {
	return Reporter{
		Host: d.Config.Name, Store: d.Store, Members: d.Members, Peers: d.Peers, Node: d.Node,
		HostStatus: d.Live.Hosts, LiveStatus: d.Live.Instances, Features: &d.Features,
	}
}

// Statuses returns the health of the clusters in view, by name, as this daemon sees it.
func (r Reporter) Statuses(view server.View) []api.ClusterStatus {
	all := []api.ClusterStatus{}
	for c := range view.Clusters() {
		all = append(all, r.ClusterStatus(view.State, c))
	}
	return all
}

// ClusterStatus returns the health of one cluster, as this daemon sees it. Unless that is the Raft leader, the view is
// partial and advises nothing that risks data; see [Reporter.StatusFromLeader].
func (r Reporter) ClusterStatus(state *fsm.State, c *model.Cluster) api.ClusterStatus {
	if r.partial == "" && !r.Store.IsLeader() {
		r.partial = r.Host + " is not the Raft leader, and tells only what it sees itself"
	}

	instances := pointers(state.Instances(c.Name))
	var drained []string
	var used []*model.Host
	var duplicated []model.Host
	disks := map[string][]model.DiskUsage{}
	for _, i := range instances {
		host, _ := state.Host(i.Host)
		used = append(used, &host)
		disks[i.Host] = state.Disks(i.Host)
		if host.Drained {
			drained = append(drained, host.Name)
		}
		if host.Duplicate != "" {
			duplicated = append(duplicated, host)
		}
	}

	var base *model.Cluster
	if b, exists := state.Cluster(model.BaseName(c.Name)); exists && model.IsFollower(c.Name) {
		base = &b
	}

	hosts := r.HostStatus()
	diskFaults := map[string]model.DiskFaults{}
	known := map[string]health.Host{}
	for _, host := range used {
		known[host.Name] = health.Host{Host: *host, Status: hosts[host.Name], RebootsOnTime: r.Node.IsRebootingOnTime(host)}
	}
	for _, i := range instances {
		diskFaults[i.Host] = hosts[i.Host].DiskFaults
	}

	var waiting string
	if r.Node != nil {
		waiting = r.Node.Waiting(c.Name)
	}

	return health.Status(health.View{
		Waiting:        waiting,
		Partial:        r.partial,
		Features:       r.Features.Health,
		Outlook:        r.Features.Hooks.Outlook(state, hosts, c),
		Bugs:           model.BugWarnings(used, c.Spec.Version),
		Disks:          disks,
		DiskFaults:     diskFaults,
		Settings:       state.SettingValue,
		Hosts:          known,
		Drained:        drained,
		Duplicated:     duplicated,
		Followed:       followedBy(state, c),
		Base:           base,
		Unplaced:       unplacedReason(state, c),
		Cluster:        c,
		Leadership:     leadershipOf(state, c.Name),
		Instances:      instances,
		Live:           r.LiveStatus(c.Name),
		SilentMajority: SilentMajority(state, hosts),
		NoHeartbeats:   len(hosts) == 0,
		Maintenance:    state.Maintenance(),
		Now:            time.Now(),
		Operations:     slices.DeleteFunc(state.Operations(c.Name), func(op model.Operation) bool { return !op.Active() }),
	})
}

// SilentMajority returns the servers whose heartbeats are overdue, if the others are no majority. Otherwise it returns
// nil.
func SilentMajority(state *fsm.State, hosts map[string]ha.HostStatus) (silent []string) {
	for name, status := range hosts {
		if status.Age <= api.HeartbeatTimeout {
			continue
		}
		host, _ := state.Host(name)
		if host.Server {
			silent = append(silent, name)
		}
	}
	if len(silent) == 0 {
		return nil
	}

	servers := 0
	for host := range state.Hosts() {
		if host.Server {
			servers++
		}
	}
	if 2*len(silent) < servers {
		return nil
	}
	slices.Sort(silent)
	return silent
}

// unplacedReason returns health.View.Unplaced.
func unplacedReason(state *fsm.State, c *model.Cluster) string {
	if len(slices.Collect(state.Instances(c.Name))) >= c.Spec.Instances {
		return ""
	}
	filter := fsm.EventFilter{Cluster: c.Name, AfterIndex: c.Revision, Limit: maxEvents}
	for _, e := range slices.Backward(state.Events(filter)) {
		if e.Kind == model.EventInstanceUnplaced {
			return e.Message
		}
	}
	return ""
}

// followedBy returns health.View.Followed.
func followedBy(state *fsm.State, c *model.Cluster) *model.Series {
	if c.Spec.Standby.Cluster == "" {
		return nil
	}
	source, exists := state.Cluster(c.Spec.Standby.Cluster)
	l, started := state.Leadership(c.Spec.Standby.Cluster)
	if !exists || !started || source.Team != c.Team {
		return nil
	}

	if origin := c.Status.Data.Origin; origin != nil {
		if followed, ok := source.RepositoryAt(origin.Repository); ok {
			return new(source.Series(followed, l.SystemID))
		}
	}
	return new(source.Series(source.Repository(model.FirstRepository), l.SystemID))
}

func (h *handlers) getStatus(w http.ResponseWriter, r *http.Request) error {
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}

	report := h.reporter().report(r.Context(), view.State, statusRequest{Clusters: []string{c.Name}, Refresh: true})
	if len(report.Clusters) == 0 {
		return view.NotFound(c.Name)
	}
	out := api.StatusResponse{Meta: view.Meta, ClusterStatus: report.Clusters[0], Raft: report.raftProblems()}
	return server.WriteJSON(w, out.Meta, out)
}

// InstallationStatus returns the health of what belongs to no cluster, as this daemon sees it.
func (r Reporter) InstallationStatus(state *fsm.State) api.InstallationStatus {
	hosts := r.HostStatus()
	v := health.Installation{
		Features:     r.Features.Health,
		Found:        r.Features.Hooks.InstallationStatus(state, time.Now()),
		NoHeartbeats: len(hosts) == 0,
		Leaderless:   r.Store.Leaderless(),
		Partial:      r.partial,
	}
	for _, find := range r.Features.InstallationProblems {
		v.Found.Problems = append(v.Found.Problems, find(state)...)
	}

	voters := r.voters()
	for host := range state.Hosts() {
		voter, votes := voters[host.Name]
		if len(voters) > 0 {
			host.Server = votes // a host calls itself a server before it has a vote
		}
		v.Hosts = append(v.Hosts, health.Host{
			Host: host, Status: hosts[host.Name], Idle: isIdle(state, host.Name), RaftSilence: voter.Silence,
			RebootsOnTime: r.Node.IsRebootingOnTime(&host),
		})
	}
	return health.InstallationStatus(v)
}

// voters returns the voting members of the Raft group by name, or none unless this daemon leads it.
func (r Reporter) voters() map[string]raftstore.ServerInfo {
	if !r.Store.IsLeader() {
		return nil
	}

	voters := map[string]raftstore.ServerInfo{}
	servers, _ := r.Members() // without them, the hosts' records and heartbeats decide
	for _, s := range servers {
		if s.Voter {
			voters[s.Name] = s
		}
	}
	return voters
}

func isIdle(state *fsm.State, host string) bool {
	for range state.InstancesOf(host) {
		return false
	}
	return true
}

// listStatuses sends the health of all clusters, worst first.
func (h *handlers) listStatuses(w http.ResponseWriter, r *http.Request, view server.View) error {
	var report Report
	if r.URL.Query().Get("clusters") == "false" {
		report = h.reporter().report(r.Context(), view.State, statusRequest{})
	} else {
		report = h.reporter().ReportOn(r.Context(), view)
	}

	out := api.Statuses{Meta: view.Meta, Clusters: report.Clusters, Raft: report.raftProblems()}
	if server.CallerFrom(r.Context()).Team == "" && !view.IsNarrowed() {
		out.Installation = &report.Installation
	}

	slices.SortStableFunc(out.Clusters, func(a, b api.ClusterStatus) int {
		switch {
		case a.Health.Worse(b.Health):
			return -1
		case b.Health.Worse(a.Health):
			return 1
		}
		return 0
	})
	return server.WriteJSON(w, out.Meta, out)
}

// planRebalance sends the switchovers that would rebalance the primaries of the caller's clusters.
func (h *handlers) planRebalance(w http.ResponseWriter, r *http.Request) error {
	now, err := server.ParseBool(r.URL.Query().Get("now"), "now")
	if err != nil {
		return err
	}
	view, err := server.ReadView(r, "")
	if err != nil {
		return err
	}
	evacuated, err := plannedEvacuation(view.State, r.URL.Query())
	if err != nil {
		return err
	}

	selection, err := server.Select(w, r, view)
	if err != nil {
		return err
	}
	if selection.IsNarrowed() && r.URL.Query().Has("evacuate") {
		return model.Invalid("evacuate", "applies to all clusters, so it cannot be combined with a selection")
	}

	var clusters []rebalance.Cluster
	for c := range view.Clusters() {
		input := h.reporter().rebalanceInput(view.State, c, now)
		input.Pinned = !selection.Selects(c.Name) // it still counts on its host
		clusters = append(clusters, input)
	}
	plan := rebalance.Examined(clusters, evacuated, func(c *model.Cluster) model.UnloggedTables {
		return h.Controller.UnloggedTables(r.Context(), c)
	})
	plan.Meta = view.Meta
	return server.WriteJSON(w, plan.Meta, plan)
}

// plannedEvacuation returns the data center that a plan is to keep primaries out of, or "".
func plannedEvacuation(state *fsm.State, query url.Values) (string, error) {
	center := query.Get("evacuate")
	switch end, err := server.ParseBool(query.Get("endEvacuation"), "endEvacuation"); {
	case end && center != "":
		return "", model.Invalid("evacuate", "an evacuation cannot both begin and end")
	case end || err != nil:
		return "", err
	case center == "":
		return placement.EvacuatedDataCenter.Get(state.SettingValue), nil
	}

	var centers []string
	for h := range state.Hosts() {
		centers = append(centers, h.DataCenter)
	}
	if !slices.Contains(centers, center) {
		return "", model.Errorf(model.CodeNotFound, "there is no data center %.80q", center).At("evacuate").
			Suggest(center, centers)
	}
	return center, nil
}

// RebalanceInput returns the input of rebalance.New for all clusters.
func (r Reporter) RebalanceInput(state *fsm.State) (all []rebalance.Cluster) {
	for c := range state.Clusters() {
		all = append(all, r.rebalanceInput(state, &c, false))
	}
	return all
}

func (r Reporter) rebalanceInput(state *fsm.State, c *model.Cluster, now bool) rebalance.Cluster {
	detail := api.ClusterDetail{Cluster: *c, Leadership: leadershipOf(state, c.Name)}
	detail.Instances = instanceDetails(state, c.Name, nil)
	return rebalance.Cluster{ClusterDetail: detail, Status: r.ClusterStatus(state, c), Now: now}
}

func (h *handlers) version(w http.ResponseWriter, _ *http.Request) error {
	m := server.CurrentMeta(h.Store)
	return server.WriteJSON(w, m, api.Version{Meta: m, Version: h.Version, Go: runtime.Version(), Host: h.Config.Name})
}

// health is the daemon's liveness check. It does not depend on Raft or on any cluster.
func (h *handlers) health(w http.ResponseWriter, _ *http.Request) error {
	m := server.CurrentMeta(h.Store)
	return server.WriteJSON(w, m, api.DaemonHealth{Meta: m, Status: "ok", Host: h.Config.Name})
}

// leadershipOf returns nil until the cluster's first primary has been chosen.
func leadershipOf(state *fsm.State, cluster string) *model.Leadership {
	if l, ok := state.Leadership(cluster); ok {
		return &l
	}
	return nil
}

// pointers returns a pointer to a copy of each value.
func pointers[T any](values iter.Seq[T]) (all []*T) {
	for v := range values {
		all = append(all, &v)
	}
	return all
}
