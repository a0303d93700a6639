package doctor

import (
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features/webhooks"
	"github.com/pgctl/pgctl/node/server"
)

// A scrape alone proves no alert, since many feed only dashboards.
var prometheusTeams = settings.Key[[]string]{
	Name: "alerts.prometheus",
	Doc:  "Teams that Prometheus alerts, or `*` for all. `pgctl doctor` then expects scrapes, not a webhook",
}

// alerting holds the ways in which an outage can become known.
type alerting struct {
	webhooks        map[model.Owner]webhooks.Obstacle
	prometheusTeams []string
	scrapers        []model.Caller // of host, recently
	host            string
}

// review returns one check for each obstacle, with the clusters whose outage nobody would learn of, or one that has
// passed. Without clusters, it judges the alerts of the installation.
func (a alerting) review(clusters []cluster) (checks []api.Check) {
	const name = "alerts"
	byOwner := map[model.Owner][]string{}
	for _, c := range clusters {
		byOwner[model.Owner(c.Team)] = append(byOwner[model.Owner(c.Team)], c.Name)
	}
	if len(clusters) == 0 {
		byOwner[model.Installation] = nil
	}

	ways := map[string]bool{}
	for _, owner := range slices.Sorted(maps.Keys(byOwner)) {
		way, obstacle := a.wayTo(owner)
		if way != "" {
			ways[way] = true
			continue
		}

		message := "no alert can reach a person: " + obstacle.Message
		if at := slices.IndexFunc(checks, func(c api.Check) bool { return c.Message == message }); at >= 0 {
			checks[at].Clusters = append(checks[at].Clusters, byOwner[owner]...)
		} else {
			checks = append(checks, api.Check{Name: name, Message: message, Clusters: byOwner[owner], Fix: obstacle.Fix})
		}
	}
	if len(checks) > 0 {
		return checks
	}

	through := strings.Join(slices.Sorted(maps.Keys(ways)), " or ")
	return []api.Check{{Name: name, Passed: true, Message: "outages are reported through " + through}}
}

// wayTo returns what reports the outages of an owner's clusters. If nothing does, it returns "" and the obstacle.
func (a alerting) wayTo(owner model.Owner) (string, webhooks.Obstacle) {
	obstacle := webhooks.Obstacle{
		Message: "there is no webhook",
		Fix: "run pgctl system webhook set --installation --url-file FILE; for Prometheus, see pgctl explain " +
			"guides/notifications",
	}

	if slices.Contains(a.prometheusTeams, "*") || slices.Contains(a.prometheusTeams, string(owner)) {
		if slices.ContainsFunc(a.scrapers, func(c model.Caller) bool { return server.MayAccess(c, string(owner)) }) {
			return "Prometheus", webhooks.Obstacle{}
		}
		obstacle.Message = "Prometheus has not scraped " + a.host + " lately"
		obstacle.Fix = "let it scrape every host, with a valid token that may see these clusters"
	}

	for _, candidate := range []model.Owner{model.Installation, owner} {
		found, exists := a.webhooks[candidate]
		if !exists {
			continue
		}
		if found.Message == "" {
			return "a webhook", found
		}
		obstacle = found
	}
	return "", obstacle
}
