package teams

import (
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/server"
)

// usageRoute returns the route that sums up the clusters of each team.
func usageRoute(env feature.Env) server.Route {
	list := func(w http.ResponseWriter, _ *http.Request, view server.View) error {
		used := map[string]int64{} // bytes, by team
		for c := range view.Clusters() {
			used[c.Team] += usedBytes(env.LiveStatus(c.Name))
		}

		counted := view.State.TeamUsage()
		out := api.TeamUsages{Meta: view.Meta, Teams: []api.TeamUsage{}}
		for _, team := range sortedKeys(used) {
			out.Teams = append(out.Teams, describeUsage(team, counted[team], view.State.EffectiveLimits(team), used[team]))
		}
		return server.WriteJSON(w, view.Meta, out)
	}

	return server.Route{
		Method: "GET", Path: "/team-usage", Role: model.Viewer, Handler: server.WithView(list),
		Doc: server.Doc{
			ID: "listTeamUsage", Summary: "List what the clusters of each team reserve, beside its limits", Blocking: true,
			Response: api.TeamUsages{},
		},
	}
}

func usedBytes(instances []api.LiveStatus) (sum int64) {
	for _, live := range instances {
		for _, v := range live.Volumes {
			sum += v.UsedBytes
		}
	}
	return sum
}

func describeUsage(team string, u model.Usage, l model.TeamLimits, usedBytes int64) api.TeamUsage {
	count := func(n int, limit *int) api.Quota {
		if limit == nil {
			return api.Quota{Counted: int64(n)}
		}
		return api.Quota{Counted: int64(n), Limit: new(int64(*limit))}
	}

	out := api.TeamUsage{
		Team:       team,
		Clusters:   count(u.Clusters, l.Clusters),
		Instances:  count(u.Instances, l.Instances),
		Ports:      count(u.Ports, l.Ports),
		VirtualIPs: count(u.VirtualIPs, l.VirtualIPs),
		CPU:        api.Quota{Counted: u.CPU, Limit: l.CPUQuota()},
		Memory:     api.Quota{Counted: u.Memory, Limit: l.MemoryQuota()},
		Storage:    api.Quota{Counted: u.Storage},
		UsedBytes:  usedBytes,
	}
	if l.Storage != "" {
		out.Storage.Limit = new(model.SizeBytes(l.Storage))
	}
	return out
}
