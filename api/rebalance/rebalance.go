// Package rebalance plans the switchovers that spread primaries evenly over hosts. It does no I/O.
package rebalance

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Plan is the response to GET /v1/rebalance.
type Plan struct {
	api.Meta
	Hosts   []HostLoad       `json:"hosts"`   // those with a running instance, sorted by name
	Moves   []Move           `json:"moves"`   // sorted by cluster; they can be made in any order
	Skipped []SkippedCluster `json:"skipped"` // sorted by cluster
}

// HostLoad is the number of primaries on a host before and after the moves.
type HostLoad struct {
	Name   string `json:"name"`
	Before int    `json:"before"`
	After  int    `json:"after"`
}

// Move is a switchover.
type Move struct {
	Cluster string          `json:"cluster"`
	From    api.InstanceRef `json:"from"`
	To      api.InstanceRef `json:"to"`
}

// SkippedCluster is a cluster that stays as it is because of its current state.
type SkippedCluster struct {
	Cluster string `json:"cluster"`
	Reason  string `json:"reason"`
}

// Cluster is the input for one cluster.
type Cluster struct {
	api.ClusterDetail // the manifest is not used
	Status            api.ClusterStatus
	Now               bool // it may move outside its maintenance window
	Pinned            bool // it must stay as it is
}

// role is the primary role of a cluster while the plan is made.
type role struct {
	cluster string
	origin  api.InstanceRef
	at      api.InstanceRef
	options []api.InstanceRef // where it may go, including origin; empty if it must stay
}

// New returns a plan after which no chain of further switchovers could take a primary from one host to another that
// has at least two fewer. The clusters must be sorted by name.
//
// Only healthy clusters move, and only to a standby that could win a failover: one that is synchronous if the cluster
// has such standbys, is in a data center that the spec allows, and has no lower priority than the primary.
func New(clusters []Cluster) Plan {
	plan := Plan{Hosts: []HostLoad{}, Moves: []Move{}, Skipped: []SkippedCluster{}}
	load := map[string]int{}
	var roles []*role
	for _, c := range clusters {
		if c.Status.Health == api.LevelStopped {
			continue
		}

		r := &role{cluster: c.Cluster.Name}
		for _, i := range c.Instances {
			load[i.Host] += 0 // list hosts without primaries too
			if i.Name == c.Status.Primary {
				r.origin = api.InstanceRef{Instance: i.Name, Host: i.Host}
				load[i.Host]++
			}
		}

		if reason := c.obstacle(); reason != "" {
			plan.Skipped = append(plan.Skipped, SkippedCluster{Cluster: r.cluster, Reason: reason})
			continue
		}
		r.at = r.origin
		r.options = append(c.targets(), r.origin)
		roles = append(roles, r)
	}

	before := maps.Clone(load)
	for moved := true; moved; {
		moved = shift(roles, load)
	}

	for _, host := range slices.Sorted(maps.Keys(load)) {
		plan.Hosts = append(plan.Hosts, HostLoad{Name: host, Before: before[host], After: load[host]})
	}
	for _, r := range roles {
		if r.at != r.origin {
			plan.Moves = append(plan.Moves, Move{Cluster: r.cluster, From: r.origin, To: r.at})
		}
	}
	return plan
}

// obstacle returns why the cluster must not be switched over now, or "".
func (c *Cluster) obstacle() string {
	switch {
	case c.Pinned:
		return "it is pinned"
	case c.Status.NoHeartbeats:
		return "its health is unknown"
	case !c.Status.Settled():
		return string(c.Status.Health) + ": " + c.Status.Summary
	case c.Leadership.Scheduled != nil:
		return "it has scheduled maintenance"
	case c.Status.Maintenance.WindowWait() != nil && !c.Now:
		return "it " + c.Status.Maintenance.WindowWait().Message
	}
	return ""
}

// targets returns the standbys that may take over. The hosts of a healthy cluster are not drained.
func (c *Cluster) targets() (targets []api.InstanceRef) {
	spec := &c.Cluster.Spec
	rule := c.Leadership.Rule
	for _, i := range c.Instances {
		tags := spec.Tags[i.Name]
		promotable := !tags.NoFailover && !tags.AsyncOnly() && i.Desired == model.DesiredRunning && !i.Reinit &&
			!i.Damaged() && (i.Live == nil || !i.Live.Collations.Mismatch) // balance is not worth a rebuild of indexes
		preferred := tags.Priority >= spec.Tags[c.Status.Primary].Priority && spec.Placement.Allows(i.DataCenter)
		if i.Name != c.Status.Primary && promotable && preferred && (rule.Acks == 0 || rule.HasStandby(i.Incarnation)) {
			targets = append(targets, api.InstanceRef{Instance: i.Name, Host: i.Host})
		}
	}
	return targets
}

// shift takes one primary off the busiest host that can pass one on, and reports whether there was such a host. Each
// call lowers the sum of the squared loads, so repeated calls end. This is the algorithm for optimal semi-matchings
// of Harvey, Ladner, Lovász and Tamir (2003).
func shift(roles []*role, load map[string]int) bool {
	byHost := map[string][]*role{}
	for _, r := range roles {
		byHost[r.at.Host] = append(byHost[r.at.Host], r)
	}
	hosts := slices.SortedFunc(maps.Keys(load), func(a, b string) int {
		return cmp.Or(cmp.Compare(load[b], load[a]), cmp.Compare(a, b))
	})

	for _, source := range hosts {
		reached, order := reachable(source, byHost)
		// Of the hosts that would gain, prefer a short chain, which needs fewer switchovers, and then a low load.
		order = slices.DeleteFunc(order, func(host string) bool { return load[host] > load[source]-2 })
		if len(order) == 0 {
			continue
		}
		target := slices.MinFunc(order, func(a, b string) int {
			return cmp.Or(cmp.Compare(reached[a].length, reached[b].length), cmp.Compare(load[a], load[b]))
		})

		load[source]--
		load[target]++
		for host := target; host != source; {
			last := reached[host]
			host = last.role.at.Host
			last.role.at = last.to
		}
		return true
	}
	return false
}

// chain is the last link of a chain of switchovers, each of which starts on the host where the previous one ended.
type chain struct {
	role   *role
	to     api.InstanceRef
	length int
}

// reachable returns a shortest chain from source to each host that has one, and those hosts in the order found.
func reachable(source string, byHost map[string][]*role) (map[string]chain, []string) {
	reached := map[string]chain{source: {}}
	order := []string{source}
	for next := 0; next < len(order); next++ {
		for _, r := range byHost[order[next]] {
			for _, to := range r.options {
				if _, seen := reached[to.Host]; !seen {
					reached[to.Host] = chain{r, to, reached[order[next]].length + 1}
					order = append(order, to.Host)
				}
			}
		}
	}
	return reached, order
}
