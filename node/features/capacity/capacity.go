// Package capacity measures what a host has, reports what is left of it, and starts and cancels the moves of instances.
// Package placement has the arithmetic, and the store keeps concurrent changes from taking the same room.
package capacity

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// declaredSettings returns the overcommit factors.
func declaredSettings() (all []settings.Declaration) {
	for _, r := range []placement.Resource{placement.CPU, placement.Memory, placement.Storage("")} {
		all = append(all, settings.Key[float64]{
			Name: fsm.SettingOvercommit + r.Kind, Default: fsm.DefaultOvercommit,
			Doc: "Multiple of what a host has that instances may reserve; 0 does not check",
			ParseText: func(text string) (float64, error) {
				factor, err := strconv.ParseFloat(text, 64)
				if err != nil {
					return 0, errFactor
				}
				return factor, nil
			},
			Check: func(factor float64) error {
				if factor >= 0 && factor <= 1000 {
					return nil
				}
				return errFactor
			},
		})
	}
	return all
}

var errFactor = errors.New("must be a factor up to 1000, such as 1.5, or 0 to turn the check off")

// Deps holds what the handlers need.
type Deps struct {
	Store      fsm.Store
	HostStatus func() map[string]ha.HostStatus // by host
	LiveStatus func(cluster string) []api.LiveStatus
	// WarnOfNewHost names the clients of a cluster that would not find an instance on another host.
	WarnOfNewHost Warner
}

// A Warner is feature.Hooks.WarnOfNewHost.
type Warner func(ctx context.Context, state *fsm.State, c *model.Cluster, replaced string) []string

// Routes returns the routes for the room on hosts and for moves.
func Routes(d Deps) []server.Route {
	return []server.Route{
		{
			Method: "GET", Path: "/capacity", Role: model.Viewer, ForHosts: true, Handler: server.WithView(d.listRooms),
			Doc: server.Doc{
				ID: "listRooms", Summary: "List the hosts' total and free resources", Blocking: true, Response: api.Rooms{},
			},
		},
		{
			Method: "POST", Path: "/clusters/{name}/move", Role: model.Operator, Scope: server.ScopeCluster,
			Handler: server.WithBody(d.startMove),
			Doc: server.Doc{
				ID: "moveInstance", Summary: "Plan or start the move of an instance to another host", Request: api.MoveRequest{},
				Response: api.InstanceMove{},
			},
		},
	}
}

func (d Deps) listRooms(w http.ResponseWriter, r *http.Request, view server.View) error {
	hosts := Rooms(view.State)
	for n, h := range hosts {
		hosts[n].Disks = Disks(view.State, h.Name, server.CallerFrom(r.Context()))
	}
	return server.WriteJSON(w, view.Meta, api.Rooms{Meta: view.Meta, Hosts: hosts})
}

// Disks returns the real use of a host's disks, fullest first and without the names of clusters. A team gets only the
// disks of pools, because the path of a volume or a tablespace may name another team's cluster.
func Disks(state *fsm.State, host string, caller model.Caller) (all []model.DiskUsage) {
	for _, d := range state.Disks(host) {
		if caller.Team == "" || len(d.Pools) > 0 {
			all = append(all, d.Totals())
		}
	}
	slices.SortStableFunc(all, func(a, b model.DiskUsage) int { return b.Percent() - a.Percent() })
	return all
}

// Rooms returns the room of the hosts that report their capacity, sorted by name.
func Rooms(state *fsm.State) []api.HostRoom {
	all := []api.HostRoom{}
	rooms := state.Rooms()
	for _, name := range slices.Sorted(maps.Keys(rooms)) {
		room := rooms[name]
		if room.Capacity == nil {
			continue
		}

		host := api.HostRoom{
			Name: name, CPU: allotment(room, placement.CPU), Memory: allotment(room, placement.Memory),
			Pools: []api.PoolRoom{},
		}
		for _, pool := range slices.Sorted(maps.Keys(room.Capacity.Pools)) {
			space := room.Capacity.Pools[pool]
			host.Pools = append(host.Pools, api.PoolRoom{
				Name: pool, Allotment: allotment(room, placement.Storage(pool)), Free: space.Free, Enforced: space.Enforced,
			})
		}
		all = append(all, host)
	}
	return all
}

func allotment(room placement.Room, of placement.Resource) api.Allotment {
	a := api.Allotment{Total: room.Total(of), Reserved: room.Reserved[of]}
	if left, limited := room.Left(of); limited {
		a.Left = &left
	}
	return a
}
