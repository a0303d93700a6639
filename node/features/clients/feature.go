// Package clients knows who connects to a cluster, who has not returned after a change of primary, and whom a plan
// would lock out.
//
// Each host of a cluster keeps a ledger of its clients, from pgview's samples and from its poolers, and shares its own
// entries through package handover. Any of them can therefore answer for the cluster. Times are converted to the
// receiver's clock by the age of a record, so the hosts' clocks need not agree.
package clients

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	methodRead = "clients.read"

	// How long a request and a plan wait for one host. A silent one is not asked.
	readTimeout = time.Second
	planTimeout = 500 * time.Millisecond
	silentAfter = 3 * time.Second
)

// New returns the feature that runs and serves r.
func New(r *Registry) feature.Feature {
	return feature.Feature{
		Routes: []server.Route{{
			Method: "GET", Path: "/clusters/{name}/clients", Role: model.Viewer, Scope: server.ScopeCluster,
			Handler: r.getClients, Doc: server.Doc{
				ID: "getClients", Summary: "List the recent clients of a cluster, and their return after a failover",
				Description: "Sessions are sampled once a second, so short ones can be missed.", Response: api.Clients{},
			},
		}},
		Methods:         map[string]peer.Method{methodRead: peer.Handle(peer.AnyHost, r.read)},
		HostControllers: []service.Controller{r.controller()},
		Services:        []service.Service{{Name: "client-changes", Run: r.forwardChanges}},
		Planner:         feature.Planner{Verify: []feature.Step{r.warnOfLockouts, r.warnOfNewHosts}},
		Hooks:           feature.Hooks{WarnOfNewHost: r.WarnOfNewHost},
	}
}

func (r *Registry) getClients(w http.ResponseWriter, request *http.Request) error {
	view, c, err := server.ReadCluster(request)
	if err != nil {
		return err
	}
	out, err := r.fetch(request.Context(), view.State, c, readTimeout)
	if err != nil {
		return err
	}

	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, view.Meta, out)
}

// Recent returns the clients of a cluster, the most recent first. It fails with model.CodeUnavailable if no host
// answers.
func (r *Registry) Recent(ctx context.Context, state *fsm.State, c *model.Cluster) ([]api.Client, error) {
	out, err := r.fetch(ctx, state, c, readTimeout)
	return out.Clients, err
}

// warnOfLockouts fails a plan only as holdBack does, and asks no host unless the plan restricts access.
func (r *Registry) warnOfLockouts(p *feature.Plan) ([]string, error) {
	if p.Current == nil {
		return nil, nil
	}
	before := accessOf(p.Current)
	after := accessOf(p.Wanted)
	after.newPasswords = p.NewPasswords()
	if !before.mayNarrow(after) {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(p.Context, 2*planTimeout)
	defer cancel()
	out, err := r.fetch(ctx, p.State, p.Current, planTimeout)
	if !p.Manual {
		if err := holdBack(before.removedBy(after), out.Clients, err); err != nil {
			return nil, err
		}
	}

	warnings := lockouts(before, after, memberAddresses(p.State, p.Current.Name), out.Clients)
	p.Lockouts = warnings
	if err != nil {
		warnings = append(warnings, "cannot tell whether this locks out a client: "+model.Message(err))
	}
	return warnings, nil
}

func memberAddresses(state *fsm.State, cluster string) (addresses []string) {
	for i := range state.Instances(cluster) {
		if host, ok := state.Host(i.Host); ok {
			addresses = append(addresses, host.Address)
		}
	}
	return addresses
}

type readRequest struct {
	Cluster model.ClusterID `json:"cluster"`
	Silent  []string        `json:"silent,omitempty"` // hosts
}

// fetch returns the answer of the first host of a cluster that gives one, beginning with that of the primary.
func (r *Registry) fetch(
	ctx context.Context, state *fsm.State, c *model.Cluster, timeout time.Duration,
) (api.Clients, error) {
	l, _ := state.Leadership(c.Name)
	instances := slices.SortedStableFunc(state.Instances(c.Name), func(a, b model.Instance) int {
		return trueFirst(a.Incarnation == l.Primary, b.Incarnation == l.Primary)
	})
	if !l.Serving || len(instances) == 0 || r.env.Sampler == nil {
		return api.Clients{Cluster: c.Name, Clients: []api.Client{}}, nil
	}

	request := readRequest{Cluster: c.ID}
	for _, live := range r.env.LiveStatus(c.Name) {
		if live.AgeMs > silentAfter.Milliseconds() && live.Host != r.env.Config.Name {
			request.Silent = append(request.Silent, live.Host)
		}
	}

	for _, i := range instances {
		if slices.Contains(request.Silent, i.Host) {
			continue
		}
		host, _ := state.Host(i.Host)
		if out, err := r.ask(ctx, host, request, timeout); err == nil {
			return out, nil
		}
	}
	return api.Clients{}, model.Errorf(model.CodeUnavailable, "no host of cluster %s answers", c.Name).
		WithHint("pgctl host list shows which are down")
}

func (r *Registry) ask(
	ctx context.Context, host model.Host, request readRequest, timeout time.Duration,
) (out api.Clients, err error) {
	if host.Name == r.env.Config.Name {
		return r.read(ctx, host.Name, request)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = r.env.Peers.Call(ctx, host.API, methodRead, request, &out)
	return out, err
}

// read answers from memory, with nothing that a viewer may not see.
func (r *Registry) read(_ context.Context, _ string, request readRequest) (api.Clients, error) {
	s := r.snapshotOf(request.Cluster)
	if s == nil {
		return api.Clients{}, model.Errorf(model.CodeUnavailable, "host %s has no list of clients yet", r.env.Config.Name)
	}

	clients := s.ledger.clients(s.term, request.Silent, time.Now())
	return api.Clients{
		Cluster:   s.cluster,
		Clients:   clients,
		Truncated: len(s.ledger) == maxEntries,
		Failover:  s.rollCall.report(s.term, clients),
	}, nil
}
