package backend

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/placer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func (h *handlers) drain(w http.ResponseWriter, r *http.Request) error {
	view, host, err := requestedHost(r)
	if err != nil {
		return err
	}

	departures := node.PlanDrain(view.State, placer.Request(view.State, h.Live.Hosts(), &model.Cluster{}).Hosts, host.Name)
	out := api.ChangeResult{Changed: !host.Drained, Staying: map[string]string{}}
	for cluster, d := range departures {
		if d.Err != nil {
			out.Staying[cluster] = model.Message(d.Err)
		}
	}
	if host.Drained {
		out.Message = host.Name + " is already marked as drained"
		return server.WriteResult(w, r, view.Meta.Index, out)
	}

	index, err := server.Commit(r.Context(), h.Store, fsm.DrainHost{Name: host.Name, Drained: true})
	if err != nil {
		return err
	}

	out.Message = "the instances of " + host.Name + " will move to other hosts"
	if host.Server {
		out.Message = "the instances of " + host.Name + ", and its Raft membership, will move to other hosts"
	}
	if changesLists(view.State, departures) {
		out.Message += "; clients with a list of hosts then need a new one from pgctl dsn"
	}
	if dryrun.Is(r.Context()) {
		out.Plan = h.planDrain(r.Context(), view.State, host.Name, departures)
		if host.Server {
			out.Plan = append(out.Plan, "move the Raft vote of "+host.Name+" to a host that is no server, if there is one")
		}
	}
	return server.WriteResult(w, r, index, out)
}

// changesLists reports whether one of the departing clusters is reached through a list of hosts.
func changesLists(state *fsm.State, departures map[string]placement.Departure) bool {
	for name, d := range departures {
		if c, _ := state.Cluster(name); d.Err == nil && !names.HasStableAddress(&c, state.SettingValue) {
			return true
		}
	}
	return false
}

func (h *handlers) undrain(w http.ResponseWriter, r *http.Request) error {
	view, host, err := requestedHost(r)
	if err != nil {
		return err
	}
	if !host.Drained {
		return server.WriteUnchanged(w, r, view, host.Name+" already accepts instances")
	}
	return server.CommitChange(w, r, h.Store, host.Name+" accepts instances again", fsm.DrainHost{Name: host.Name})
}

// planDrain has a line for each instance on the host, and one for each cluster with clients that need a new string.
func (h *handlers) planDrain(
	ctx context.Context, state *fsm.State, host string, departures map[string]placement.Departure,
) []string {
	instances := slices.Collect(state.InstancesOf(host))
	lines := make([][]string, len(instances))
	service.Each(instances, func(n int, i model.Instance) {
		switch d, exists := departures[i.Cluster]; {
		case !exists:
		case d.Err != nil:
			lines[n] = []string{"the drain cannot end, because " + i.Name + " stays: " + model.Message(d.Err)}
		default:
			lines[n] = h.planDeparture(ctx, state, i, d.To)
		}
	})
	return slices.Concat(lines...)
}

func (h *handlers) planDeparture(ctx context.Context, state *fsm.State, i model.Instance, to []string) []string {
	c, _ := state.Cluster(i.Cluster)
	destination := ""
	if len(to) > 0 {
		destination = " to " + strings.Join(to, " or ")
	}

	line := "move standby " + i.Name + destination
	if primary, _ := state.Primary(c.Name); primary.Name == i.Name {
		line = "move primary " + i.Name + destination + ", with a switchover once its copy is ready"
		if wait := state.Maintenance().SwitchoverWait(&c, time.Now()); wait != nil {
			line += "; the switchover " + wait.Message
		}
		if found := h.Controller.UnloggedTables(ctx, &c); found.AtRisk() {
			line += "; " + found.Warning()
		}
	}
	if !names.HasStableAddress(&c, state.SettingValue) {
		line += "; its clients then need a new list of hosts from pgctl dsn " + c.Name
	}
	return append([]string{line}, h.Features.Hooks.WarnOfNewHost(ctx, state, &c, i.Name)...)
}
