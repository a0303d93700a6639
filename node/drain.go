package node

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
)

// PlanDrain returns what the drain of a host does with each of its clusters, by name, whether it has begun or not.
// hosts are all candidates with their room.
func PlanDrain(state State, hosts []placement.Host, drained string) map[string]placement.Departure {
	hosts = slices.Clone(hosts)
	for n := range hosts {
		hosts[n].Drained = hosts[n].Drained || hosts[n].Name == drained
	}

	var requests []placement.Request
	for i := range state.InstancesOf(drained) {
		if cluster, exists := state.Cluster(i.Cluster); exists {
			requests = append(requests, placementRequest(state, cluster, slices.Collect(state.Instances(i.Cluster))))
		}
	}
	slices.SortFunc(requests, func(a, b placement.Request) int { return strings.Compare(a.Cluster.Name, b.Cluster.Name) })
	return placement.Drain(hosts, requests)
}

// placementRequest returns the request for a cluster, without its hosts and its primary.
func placementRequest(state State, cluster model.Cluster, instances []model.Instance) placement.Request {
	return placement.Request{
		Cluster:   cluster,
		Instances: instances,
		Limits:    state.TeamLimits(cluster.Team),
		Evacuated: placement.EvacuatedDataCenter.Get(state.SettingValue),
	}
}

// drainPlan is the result of PlanDrain for a revision of a host.
type drainPlan struct {
	revision   uint64
	departures map[string]placement.Departure
}

// intendedHosts returns where the drains of its hosts mean to put the new instances of a cluster. The controller meets
// clusters in any order. Without one plan for all, a cluster could take the only room in which another fits, although
// the dry run has found room for both.
func (c *controller) intendedHosts(state State, hosts []placement.Host, instances []model.Instance) (to []string) {
	for _, i := range instances {
		host, _ := state.Host(i.Host)
		if !host.Drained {
			continue
		}

		plan, exists := c.drains[host.Name]
		if !exists || plan.revision != host.Revision {
			plan = drainPlan{revision: host.Revision, departures: PlanDrain(state, hosts, host.Name)}
			c.drains[host.Name] = plan
		}
		to = append(to, plan.departures[i.Cluster].To...)
	}
	return to
}
