package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// maxNamedClients is how many a warning lists.
const maxNamedClients = 5

// warnOfNewHosts warns if a plan adds instances. It never fails.
func (r *Registry) warnOfNewHosts(p *feature.Plan) ([]string, error) {
	if p.Current == nil || p.Current.Spec.Instances == 0 || p.Wanted.Spec.Instances <= p.Current.Spec.Instances {
		return nil, nil
	}
	return r.WarnOfNewHost(p.Context, p.State, p.Current, ""), nil
}

// WarnOfNewHost implements feature.Hooks.WarnOfNewHost. It leaves out the clients of hosts that do not answer, since
// instances must be added during an outage too.
func (r *Registry) WarnOfNewHost(ctx context.Context, state *fsm.State, c *model.Cluster, replaced string) []string {
	routes := outdatedRoutes(c, slices.Collect(state.Instances(c.Name)), replaced)
	if len(routes) == 0 || names.FromSettings(state.SettingValue).Configured {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 2*planTimeout)
	defer cancel()
	out, _ := r.fetch(ctx, state, c, planTimeout)
	return describeHostLists(c.Name, out.Clients, routes)
}

// outdatedRoutes returns the routes without a virtual IP on which a list of hosts may stop working. An added instance
// takes no standby and no pooler away, but may become the primary.
func outdatedRoutes(c *model.Cluster, instances []model.Instance, replaced string) (routes []api.ClientRoute) {
	losesPooler := slices.ContainsFunc(c.PoolerNeighbors(instances), func(i model.Instance) bool {
		return i.Name == replaced
	})
	add := func(route api.ClientRoute, service model.Service, changes bool) {
		if _, hasVirtualIP := c.Spec.VirtualIPs[service]; changes && !hasVirtualIP {
			routes = append(routes, route)
		}
	}

	add(api.RoutePrimary, model.ServicePrimary, true)
	add(api.RouteStandby, model.ServiceReplica, replaced != "")
	add(api.RoutePooler, model.ServicePooler, losesPooler)
	add(api.RouteReplicaPooler, model.ServiceReplicaPooler, losesPooler)
	return routes
}

func describeHostLists(cluster string, clients []api.Client, routes []api.ClientRoute) []string {
	var affected []string
	for _, c := range clients {
		text := c.Describe() + " from " + c.Address
		if slices.Contains(routes, c.Route) && c.Address != api.LocalAddress && !slices.Contains(affected, text) {
			affected = append(affected, text)
		}
	}
	if len(affected) == 0 {
		return nil
	}

	if more := len(affected) - maxNamedClients; more > 0 {
		affected = append(affected[:maxNamedClients], fmt.Sprint(more, " more"))
	}
	return []string{"the list of hosts changes; give a new string from pgctl dsn " + cluster + " to " +
		strings.Join(affected, ", ") + ", or they cannot connect to the new host"}
}
