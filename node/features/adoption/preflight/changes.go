package preflight

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/discovery/patroni"
)

// healthChecks are the paths of Patroni's API that load balancers and monitoring commonly ask for.
var healthChecks = []string{
	"primary", "replica", "read-only", "sync", "async", "quorum", "read-only-sync", "metrics", "config",
}

// changes collects what will differ. Members with the same difference share an item.
type changes []api.AdoptionChange

func (c *changes) add(m *member, subject, before, after string) {
	if before == after {
		return
	}

	at := slices.IndexFunc(*c, func(other api.AdoptionChange) bool {
		return other.Subject == subject && other.Before == before && other.After == after
	})
	if at < 0 {
		at = len(*c)
		*c = append(*c, api.AdoptionChange{Subject: subject, Before: before, After: after})
	}
	(*c)[at].Hosts = append((*c)[at].Hosts, m.host.Name)
}

// Changes compares how the members look from outside with how they will as instances of planned: in their settings,
// the addresses on which they listen, and their answers to health checks. planned must have its FormerOwner, and the
// installation's defaults. The result is sorted by subject. It fails if planned has an invalid parameter.
func (r *Result) Changes(planned *model.Cluster) ([]api.AdoptionChange, error) {
	var all changes
	for n, m := range r.examined {
		becomes := planned.Status.FormerOwner.Members[n]
		settings, err := predictSettings(planned, m, becomes.Instance)
		if err != nil {
			return nil, err
		}

		all.compareSettings(m, settings)
		all.add(m, "listen_addresses", addressSet(m.Server.Addresses), addressSet(planned.Spec.ListensOn(m.host.Address)))
		if m.Patroni != nil {
			all.compareAPI(m, planned, becomes)
		}
	}

	slices.SortStableFunc(all, func(a, b api.AdoptionChange) int { return strings.Compare(a.Subject, b.Subject) })
	return all, nil
}

func addressSet(addresses []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(addresses))), ",")
}

func (c *changes) compareAPI(m *member, planned *model.Cluster, becomes model.Member) {
	before, _ := m.Patroni.API.Endpoint()
	after := model.WithListenAddresses(m.host.Address, planned.Spec.ListenAddresses)
	c.add(m, "addresses of the health checks", before, addressSet(after))

	answers := map[bool]string{true: "passes", false: "fails"}
	leadership := planned.AdoptedLeadership()
	for _, path := range healthChecks {
		passes := patroni.PassesWhenHealthy(planned, &leadership, becomes.Instance, becomes.Incarnation, path)
		c.add(m, "health check /"+path, answers[slices.Contains(m.Patroni.Passed, path)], answers[passes])
	}
}
