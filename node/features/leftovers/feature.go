// Package leftovers lists the directories that pgctl has set aside, and deletes one on request.
//
// Nothing is stored: the hosts search their disks for each request. A caller names only an ID. The host looks that up
// among what it finds at that moment, and decides again whether it may go.
package leftovers

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	methodList   = "leftovers.list"
	methodRemove = "leftovers.remove"

	listTimeout   = 4 * time.Second
	removeTimeout = time.Minute // clients wait little longer
)

type handlers struct {
	env      feature.Env
	janitor  *instance.Janitor
	counting chan struct{} // full while this host walks directories
}

// New returns the feature that serves leftovers.
func New(env feature.Env, janitor *instance.Janitor) feature.Feature {
	h := &handlers{env: env, janitor: janitor, counting: make(chan struct{}, 1)}
	return feature.Feature{
		Routes: h.routes(),
		Methods: map[string]peer.Method{
			methodList:   peer.Handle(peer.ServersOnly, h.listLocal),
			methodRemove: peer.Handle(peer.ServersOnly, h.removeLocal),
		},
	}
}

func (h *handlers) routes() []server.Route {
	id := []string{"id: from the list, which also says what is deleted", server.DryRunDoc}
	return []server.Route{{
		Method: http.MethodGet, Path: "/clusters/{name}/leftovers", Role: model.Viewer, Scope: server.ScopeCluster,
		OnServer: true, Handler: h.list,
		Doc: server.Doc{
			ID: "listLeftovers", Summary: "List the WAL and data that pgctl has set aside", Response: api.Leftovers{},
		},
	}, {
		Method: http.MethodDelete, Path: "/clusters/{name}/leftovers/{id}", Role: model.Operator, Scope: server.ScopeCluster,
		Handler: h.dismiss,
		Doc: server.Doc{
			ID: "dismissLeftover", Summary: "Delete a leftover of a cluster", Params: id, Response: api.ChangeResult{},
		},
	}, {
		Method: http.MethodGet, Path: "/leftovers", Role: model.Admin, OnServer: true, Handler: h.list,
		Doc: server.Doc{
			ID: "listHostLeftovers", Summary: "List the leftovers that belong to no cluster", Response: api.Leftovers{},
		},
	}, {
		Method: http.MethodDelete, Path: "/leftovers/{id}", Role: model.Admin, Handler: h.dismiss,
		Doc: server.Doc{
			ID: "dismissHostLeftover", Summary: "Delete a leftover of no cluster", Params: id, Response: api.ChangeResult{},
		},
	}}
}

// collect asks all hosts about the cluster that r names, if any. The store does not remember where instances have been.
func (h *handlers) collect(r *http.Request, consistent bool) (*inventory, error) {
	view, err := server.CurrentView(r.Context(), consistent)
	if err != nil {
		return nil, err
	}

	v := &inventory{meta: view.Meta}
	name := r.PathValue("name")
	if name != "" {
		c, ok := view.Cluster(name)
		if !ok {
			return nil, view.NotFound(name)
		}
		v.cluster = *c
		v.leadership, _ = view.State.Leadership(name)
		v.instances = slices.Collect(view.State.Instances(name))
		v.live = h.env.LiveStatus(name)
	}

	v.askHosts(r.Context(), h.env.Peers, view.State)
	return v, nil
}

// askHosts fills in what the hosts keep of v.cluster, and which of them do not answer.
func (v *inventory) askHosts(ctx context.Context, peers *peer.Client, state *fsm.State) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	hosts := slices.Collect(state.Hosts())
	answers := make([][]directory, len(hosts))
	failures := make([]error, len(hosts))
	service.Each(hosts, func(n int, host model.Host) {
		failures[n] = peers.CallIdempotent(ctx, host.API, methodList, request{Cluster: v.cluster.Name}, &answers[n])
	})

	for n, host := range hosts {
		if failures[n] != nil {
			v.silent = append(v.silent, host.Name)
		}
		for _, d := range answers[n] {
			d.Host = host.Name
			v.found = append(v.found, d)
		}
	}
}

// Describe returns a function that gives a line for each leftover of a cluster, and for each host that does not answer.
func Describe(env feature.Env) func(context.Context, *fsm.State, *model.Cluster) []string {
	return func(ctx context.Context, state *fsm.State, c *model.Cluster) []string {
		v := &inventory{cluster: *c}
		v.askHosts(ctx, env.Peers, state)
		return v.lines()
	}
}

func (h *handlers) list(w http.ResponseWriter, r *http.Request) error {
	v, err := h.collect(r, false)
	if err != nil {
		return err
	}

	out := api.Leftovers{Meta: v.meta, Leftovers: []api.Leftover{}, SilentHosts: v.silent}
	for _, p := range v.plans() {
		out.Leftovers = append(out.Leftovers, p.Leftover)
	}
	return server.WriteJSON(w, out.Meta, out)
}

func (h *handlers) dismiss(w http.ResponseWriter, r *http.Request) error {
	v, err := h.collect(r, true)
	if err != nil {
		return err
	}
	p, err := v.choose(r.PathValue("id"))
	if model.CodeOf(err) == model.CodeNotFound && len(v.silent) == 0 {
		var names []string
		for _, other := range v.plans() {
			names = append(names, other.ID)
		}
		message := server.Gone("leftover", r.PathValue("id"), names)
		return server.WriteResult(w, r, v.meta.Index, api.ChangeResult{Message: message})
	}
	if err != nil {
		return err
	}

	server.SetAuditDetail(r.Context(), p.Directories)
	events := dismissalEvents(v.cluster.Name, p)
	if len(p.discard) > 0 {
		discard := fsm.DiscardData{Cluster: v.cluster.Name, Incarnations: p.discard}
		return server.CommitChange(w, r, h.env.Store, "the hosts are deleting "+p.Description, discard, events)
	}

	if err := server.AuditRequest(r.Context(), h.env.Store); err != nil {
		return err
	}
	if err := h.remove(r.Context(), p.Directories[0].Host, request{Cluster: v.cluster.Name, ID: p.ID}); err != nil {
		return err
	}
	return server.CommitChange(w, r, h.env.Store, "deleted "+p.Description, events)
}

func (h *handlers) remove(ctx context.Context, hostName string, in request) error {
	if dryrun.Is(ctx) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()

	host, _ := h.env.Store.State().Host(hostName)
	err := h.env.Peers.Call(ctx, host.API, methodRemove, in, nil)
	if err != nil && ctx.Err() != nil {
		return model.Errorf(model.CodeUnavailable, "%s has not finished deleting", hostName).
			WithHint("repeat the request to delete the rest")
	}
	return err
}

func dismissalEvents(cluster string, p plan) (record fsm.RecordEvents) {
	for _, d := range p.Directories {
		if cluster == "" {
			d.Instance = "" // all teams see the event
		}
		record.Events = append(record.Events, model.Event{
			Severity: model.SeverityInfo,
			Cluster:  cluster,
			Instance: d.Instance,
			Host:     d.Host,
			Kind:     model.EventLeftoverDismissed,
			Message:  fmt.Sprintf("an operator has dismissed a leftover of kind %s on %s", p.Kind, d.Host),
		})
	}
	return record
}
