package problems

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var catalog health.Catalog

// CodeShared is that of the events about a cause from which many clusters suffer.
var CodeShared = catalog.Declare("shared-problem",
	"Many clusters have problems on one host, or the same problem. It is only an event, beside those of the clusters.")

// Many is the number of clusters from which they are named as a group.
const Many = 4

// A cause is a host, as in "host db2", or else the code of a problem.
type cause string

type sufferer struct {
	team   string
	causes []cause
}

// sufferers has the result of the last check of each cluster, so that finding common causes takes no further one.
type sufferers struct {
	mu        sync.Mutex
	byCluster map[string]sufferer
}

func (s *sufferers) note(c *model.Cluster, status api.ClusterStatus) {
	found := sufferer{team: c.Team}
	for _, p := range status.Problems {
		next := cause(p.Code)
		if p.Host != "" {
			next = cause("host " + p.Host)
		} else if len(p.WaitingFor) == 1 {
			next = cause("host " + p.WaitingFor[0].Host)
		}
		if p.Severity != model.SeverityInfo && !slices.Contains(found.causes, next) {
			found.causes = append(found.causes, next)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !status.NoHeartbeats {
		s.byCluster[c.Name] = found
	}
}

// shared returns a problem for each cause that many clusters have. One that is announced lasts until none has it.
func (s *sufferers) shared(exists func(cluster string) bool, isAnnounced func(identity) bool) (all []api.Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byCluster, func(name string, _ sufferer) bool { return !exists(name) })

	teams := map[cause][]string{} // one for each cluster
	for _, sufferer := range s.byCluster {
		for _, c := range sufferer.causes {
			teams[c] = append(teams[c], sufferer.team)
		}
	}

	for _, c := range slices.Sorted(maps.Keys(teams)) {
		if len(teams[c]) >= Many || isAnnounced(identity{CodeShared, string(c)}) {
			all = append(all, api.Problem{
				Code: CodeShared, Severity: model.SeverityInfo, Subject: string(c),
				Message: fmt.Sprintf("%s affects %s", c, DescribeClusters(teams[c])),
			})
		}
	}
	return all
}

// DescribeClusters takes the team of each, and returns a phrase such as "5 clusters (teams acme, data)".
func DescribeClusters(teams []string) string {
	const maxTeams = 10
	text := fmt.Sprintf("%d clusters", len(teams))
	names := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(teams))), func(t string) bool { return t == "" })
	switch {
	case len(names) == 0:
		return text
	case len(names) == 1:
		return text + " (team " + names[0] + ")"
	case len(names) > maxTeams:
		names = append(names[:maxTeams], fmt.Sprintf("and %d more", len(names)-maxTeams))
	}
	return text + " (teams " + strings.Join(names, ", ") + ")"
}
