// Package rebalance plans the switchovers that bring primaries to the right data centers and spread them evenly over
// hosts. It does no I/O.
package rebalance

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
)

// Plan is the response to GET /v1/rebalance.
type Plan struct {
	api.Meta
	Hosts   []HostLoad       `json:"hosts"`   // those with a running instance, sorted by name
	Moves   []Move           `json:"moves"`   // sorted by cluster; they can be made in any order
	Skipped []SkippedCluster `json:"skipped"` // sorted by cluster

	Evacuated string `json:"evacuated,omitempty"` // the data center that primaries avoid
	// ToEvacuate lists the clusters whose primary is in that data center before the moves.
	ToEvacuate []string `json:"toEvacuate,omitempty"`
}

// Options are the parameters of GET /v1/rebalance. The last two exclude each other.
type Options struct {
	Now           bool   // include clusters outside their maintenance window
	Evacuate      string // plan as if this data center were evacuated
	EndEvacuation bool   // plan as if none were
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
	// Purpose is a phrase such as "to leave data center a". It is empty if the move only spreads the primaries.
	Purpose string `json:"purpose,omitempty"`
	// KeepUnlogged is to be passed on to the switchover. It is true unless the primary leaves an evacuated data center.
	KeepUnlogged bool `json:"keepUnlogged,omitempty"`
	// Unlogged has the tables that an evacuation empties.
	Unlogged model.UnloggedTables `json:"unlogged,omitzero"`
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
	AvoidsNewcomers   bool // see model.Instance.IsNewcomer

	Unlogged model.UnloggedTables // see [Examined]
}

// role is the primary role of a cluster while the plan is made.
type role struct {
	cluster string
	origin  api.InstanceRef
	at      api.InstanceRef
	options []api.InstanceRef // where it may be
	purpose string            // see Move

	evacuates bool
	unlogged  model.UnloggedTables
}

// Examined is like [New], and first fills in Cluster.Unlogged for each cluster that would move, so that no other has to
// be examined.
func Examined(clusters []Cluster, evacuated string, examine func(*model.Cluster) model.UnloggedTables) Plan {
	examined := map[string]bool{}
	for {
		plan := New(clusters, evacuated)
		final := true
		for n := range clusters {
			c := &clusters[n]
			moves := slices.ContainsFunc(plan.Moves, func(m Move) bool { return m.Cluster == c.Cluster.Name })
			if moves && !examined[c.Cluster.Name] {
				examined[c.Cluster.Name] = true
				c.Unlogged = examine(&c.Cluster)
				final = final && !c.Unlogged.AtRisk()
			}
		}
		if final {
			return plan
		}
	}
}

// New returns a plan that takes each primary to the data center with the highest placement.Preference that it can
// reach. Within that limit, no chain of further switchovers could take a primary from one host to another that has at
// least two fewer. The clusters must be sorted by name. evacuated is a data center, or "".
//
// Only healthy clusters move, and only to a standby that could win a failover: one that is synchronous if it is meant
// to be, and is in a data center that the spec allows. Only for a better data center may its priority be lower than
// the primary's. Only an evacuation may empty unlogged tables.
func New(clusters []Cluster, evacuated string) Plan {
	plan := Plan{Hosts: []HostLoad{}, Moves: []Move{}, Skipped: []SkippedCluster{}, Evacuated: evacuated}
	load := map[string]int{}
	var roles []*role
	for _, c := range clusters {
		if c.Status.Health == api.LevelStopped {
			continue
		}

		var primary api.InstanceDetail
		for _, i := range c.Instances {
			load[i.Host] += 0 // list hosts without primaries too
			if i.Name == c.Status.Primary {
				primary = i
				load[i.Host]++
			}
		}
		if evacuated != "" && primary.DataCenter == evacuated {
			plan.ToEvacuate = append(plan.ToEvacuate, c.Cluster.Name)
		}

		if r, reason := c.role(primary, evacuated); r != nil {
			roles = append(roles, r)
		} else {
			plan.Skipped = append(plan.Skipped, SkippedCluster{Cluster: c.Cluster.Name, Reason: reason})
		}
	}

	before := maps.Clone(load)
	for _, r := range roles {
		load[r.origin.Host]--
		load[r.at.Host]++
	}
	for moved := true; moved; {
		moved = shift(roles, load)
	}

	for _, host := range slices.Sorted(maps.Keys(load)) {
		plan.Hosts = append(plan.Hosts, HostLoad{Name: host, Before: before[host], After: load[host]})
	}
	for _, r := range roles {
		if r.at != r.origin {
			plan.Moves = append(plan.Moves, Move{
				Cluster: r.cluster, From: r.origin, To: r.at, Purpose: r.purpose,
				KeepUnlogged: !r.evacuates, Unlogged: r.unlogged,
			})
		}
	}
	return plan
}

// obstacle returns why the cluster must not be switched over now, or "".
func (c *Cluster) obstacle() string {
	switch {
	case c.Pinned:
		return "it is not selected"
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

// role returns where the primary may be, or nil and why the cluster is left alone.
func (c *Cluster) role(primary api.InstanceDetail, evacuated string) (_ *role, reason string) {
	if reason := c.obstacle(); reason != "" {
		return nil, reason
	}

	spec := &c.Cluster.Spec
	preference := func(i api.InstanceDetail) int { return placement.Preference(spec.Placement, evacuated, i.DataCenter) }
	priority := func(i api.InstanceDetail) int { return spec.Tags[i.Name].Priority }
	candidates := append(c.targets(primary), primary)
	start := slices.MaxFunc(candidates, func(a, b api.InstanceDetail) int {
		return cmp.Or(cmp.Compare(preference(a), preference(b)), cmp.Compare(priority(a), priority(b)))
	})

	r := &role{cluster: c.Cluster.Name, origin: refOf(primary), unlogged: c.Unlogged}
	r.evacuates = preference(primary) == placement.Avoided
	switch {
	case c.Unlogged.AtRisk() && !r.evacuates:
		return nil, c.Unlogged.Warning()
	case preference(start) == placement.Avoided:
		return nil, "no standby outside data center " + evacuated + " can take over"
	case preference(start) == preference(primary):
		start = primary
	case r.evacuates:
		r.purpose = "to leave data center " + evacuated
	default:
		r.purpose = "to return to data center " + start.DataCenter
	}

	r.at = refOf(start)
	for _, i := range candidates {
		if preference(i) == preference(start) && priority(i) >= priority(start) {
			r.options = append(r.options, refOf(i))
		}
	}
	return r, ""
}

func refOf(i api.InstanceDetail) api.InstanceRef {
	return api.InstanceRef{Instance: i.Name, Host: i.Host}
}

// targets returns the standbys that may take over. The hosts of a healthy cluster are not drained.
func (c *Cluster) targets(primary api.InstanceDetail) (targets []api.InstanceDetail) {
	spec := &c.Cluster.Spec
	rule := c.Leadership.Rule
	for _, i := range c.Instances {
		promotable := spec.Tags[i.Name].PromotableAndSync() && i.Desired == model.DesiredRunning && !i.Reinit &&
			!i.Damaged() && (i.Live == nil || !i.Live.Collations.Mismatch) // balance is not worth a rebuild of indexes
		asynchronous := rule.Acks == 0 || (spec.Durability.AcrossDataCenters && i.DataCenter == primary.DataCenter)
		promotable = promotable && (!c.AvoidsNewcomers || !i.IsNewcomer(c.Leadership))
		if i.Name != primary.Name && promotable && spec.Placement.Allows(i.DataCenter) &&
			(asynchronous || rule.HasStandby(i.Incarnation)) {
			targets = append(targets, i)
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
