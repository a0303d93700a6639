package teams

import (
	"cmp"
	"iter"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/server"
)

// usageRoute returns the route that sums up the clusters of each team.
func usageRoute(meter useMeter) server.Route {
	list := func(w http.ResponseWriter, r *http.Request, view server.View) error {
		counted := view.State.TeamUsage()
		measured := meter.askHosts(r.Context(), view.State)
		teams := map[string]*api.TeamUsage{}
		teamOf := func(name string) *api.TeamUsage {
			if teams[name] == nil {
				teams[name] = new(describeUsage(name, counted[name], view.State.EffectiveLimits(name)))
			}
			return teams[name]
		}

		series := slices.Collect(view.State.EarlierSeries()) // with those of purged clusters
		for c := range view.Clusters() {
			addInstances(teamOf(c.Team), view.State.Instances(c.Name), meter.LiveStatus(c.Name), measured)
			addGrowth(teamOf(c.Team), c.Repository(model.FirstRepository).State.Backups)
			series = append(series, view.State.History(c.Name, c.Team)...)
		}
		seen := map[string]bool{}
		for _, e := range series {
			key := backups.SizeKey(e.Repository, e.Path())
			if !seen[key] && !e.IsSetAside() && server.MayAccess(server.CallerFrom(r.Context()), e.Team) {
				seen[key] = true
				addSeries(teamOf(e.Team), e.Series, measured.Series[key])
			}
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
			ID: "listTeamUsage", Summary: "List what each team reserves and uses, beside its limits", Blocking: true,
			Response: api.TeamUsages{},
		},
	}
}

// addInstances adds what the instances of a cluster use.
func addInstances(to *api.TeamUsage, instances iter.Seq[model.Instance], live []api.LiveStatus, measured measuredUse) {
	var millicores float64
	for i := range instances {
		use, isSampled := measured.Instances[i.Name]
		millicores += use.Millicores
		to.UsedMemoryBytes += use.MemoryBytes

		var volumes []model.VolumeUsage
		if at := slices.IndexFunc(live, func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation }); at >= 0 {
			volumes = live[at].Volumes
		}
		for _, v := range volumes {
			to.UsedBytes += v.UsedBytes
		}
		if len(volumes) == 0 || (!isSampled && i.Desired == model.DesiredRunning) {
			to.Unmeasured++
		}
	}
	to.UsedCPU += int64(math.Round(millicores))
}

// addSeries takes the zero size if no host knows it.
func addSeries(to *api.TeamUsage, s model.Series, size backups.Size) {
	to.BackupBytes += size.Bytes
	if size.At.IsZero() && len(s.Backups) > 0 {
		to.UnmeasuredSeries++
	}
}

// addGrowth takes the backups of a cluster, oldest first.
func addGrowth(to *api.TeamUsage, taken []model.BaseBackup) {
	const day = 24 * time.Hour
	if len(taken) == 0 {
		return
	}

	oldest, newest := taken[0], taken[len(taken)-1]
	if span := newest.Finished.Sub(oldest.Finished); span >= day {
		to.GrowthBytes = cmp.Or(to.GrowthBytes, new(int64(0)))
		*to.GrowthBytes += int64(float64(newest.Size-oldest.Size) * float64(30*day) / float64(span))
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
