package teams

import (
	"cmp"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/server"
)

// usageRoute returns the route that sums up the clusters of each team.
func usageRoute(env feature.Env) server.Route {
	list := func(w http.ResponseWriter, _ *http.Request, view server.View) error {
		counted := view.State.TeamUsage()
		teams := map[string]*api.TeamUsage{}
		for c := range view.Clusters() {
			if teams[c.Team] == nil {
				teams[c.Team] = new(describeUsage(c.Team, counted[c.Team], view.State.EffectiveLimits(c.Team)))
			}
			addVolumes(teams[c.Team], view.State.Instances(c.Name), env.LiveStatus(c.Name))
			addGrowth(teams[c.Team], c.Repository(model.FirstRepository).State.Backups)
		}

		out := api.TeamUsages{Meta: view.Meta, Teams: []api.TeamUsage{}}
		for _, name := range sortedKeys(teams) {
			out.Teams = append(out.Teams, *teams[name])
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

// addVolumes adds what the instances of a cluster have reported about their volumes.
func addVolumes(to *api.TeamUsage, instances iter.Seq[model.Instance], live []api.LiveStatus) {
	for i := range instances {
		at := slices.IndexFunc(live, func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation })
		if at < 0 || len(live[at].Volumes) == 0 {
			to.Unmeasured++
			continue
		}
		for _, v := range live[at].Volumes {
			to.UsedBytes += v.UsedBytes
		}
	}
}

// addGrowth takes the backups of a cluster, oldest first.
func addGrowth(to *api.TeamUsage, backups []model.BaseBackup) {
	const day = 24 * time.Hour
	if len(backups) == 0 {
		return
	}

	oldest, newest := backups[0], backups[len(backups)-1]
	if span := newest.Finished.Sub(oldest.Finished); span >= day {
		to.GrowthBytes = cmp.Or(to.GrowthBytes, new(int64(0)))
		*to.GrowthBytes += int64(float64(newest.Size-oldest.Size) * float64(7*day) / float64(span))
	}
}

func describeUsage(team string, u model.Usage, l model.TeamLimits) api.TeamUsage {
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
	}
	if l.Storage != "" {
		out.Storage.Limit = new(model.SizeBytes(l.Storage))
	}
	return out
}
