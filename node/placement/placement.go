// Package placement decides which host carries which instance of a cluster. It is pure: equal requests
// give equal plans, whatever the order of what they list.
package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// Request is everything the decision depends on.
type Request struct {
	Cluster   model.Cluster
	Instances []model.Instance // that the cluster has; those to be removed still occupy their ordinal and host
	Primary   string           // the name of the leading instance, never removed; "" when there is none
	Hosts     []Host
}

// Host is a server that may carry instances, with what it is like now.
type Host struct {
	model.Host
	Alive     bool
	Instances int // of all clusters
}

// Assignment is a new instance.
type Assignment struct {
	Ordinal int
	Host    string
}

// Plan is what to do: at most one of its fields is set.
type Plan struct {
	Add        []Assignment // by ordinal
	Remove     []string     // names of instances, in the order in which to remove them
	Evict      []string     // the same, on drained hosts: not before those that replace them have the data
	Switchover bool         // likewise the leader, which is to go and alone is left, hands over
}

// Place compares what the cluster asks for with what there is. Instances that exist are never moved. A
// cluster with 0 instances keeps them, stopped, so the plan is empty. Those on drained hosts are replaced. New ones go to the data center with
// the fewest of this cluster's, there to the host with the fewest of all clusters', at last to the first
// by name; never two of a cluster to one host.
//
// When hosts do not suffice the plan places as many as it can, and the error (model.CodeUnavailable)
// says for every host what stands against it.
func Place(r Request) (Plan, error) {
	var current []model.Instance
	for _, i := range r.Instances {
		if i.Desired != model.DesiredRemoved {
			current = append(current, i)
		}
	}
	want := r.Cluster.Spec.Instances
	if want == 0 {
		return Plan{}, nil
	}
	staying, moving := splitByDrained(current, r.Hosts)
	switch {
	case len(staying) > want:
		return Plan{Remove: removals(staying, len(staying)-want, r)}, nil
	case len(staying) < want:
		return additions(r, staying, want-len(staying))
	}
	evict := removals(moving, len(moving), r)
	isPrimary := func(i model.Instance) bool { return i.Name == r.Primary } // on a drained host, or elected although it was being removed
	return Plan{Evict: evict, Switchover: len(evict) == 0 && slices.ContainsFunc(r.Instances, isPrimary) && !slices.ContainsFunc(staying, isPrimary)}, nil
}

// splitByDrained tells instances on drained hosts from the others.
func splitByDrained(all []model.Instance, hosts []Host) (staying, moving []model.Instance) {
	for _, i := range all {
		if slices.ContainsFunc(hosts, func(h Host) bool { return h.Name == i.Host && h.Drained }) {
			moving = append(moving, i)
		} else {
			staying = append(staying, i)
		}
	}
	return staying, moving
}

// removals takes those on hosts that are lost, then the highest ordinals, but never the leader.
func removals(current []model.Instance, n int, r Request) []string {
	aliveRank := func(i model.Instance) int {
		if slices.ContainsFunc(r.Hosts, func(h Host) bool { return h.Name == i.Host && h.Alive }) {
			return 1
		}
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(current), func(a, b model.Instance) int {
		return cmp.Or(cmp.Compare(aliveRank(a), aliveRank(b)), cmp.Compare(b.Ordinal, a.Ordinal), strings.Compare(b.Name, a.Name))
	})
	var names []string
	for _, i := range sorted {
		if len(names) < n && i.Name != r.Primary {
			names = append(names, i.Name)
		}
	}
	return names
}

func additions(r Request, current []model.Instance, missing int) (Plan, error) {
	hosts := slices.SortedFunc(slices.Values(r.Hosts), func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	centers := map[string]int{}  // data center → instances of this cluster in it
	taken := map[string]string{} // host → what stands against another instance on it
	ordinals := map[int]bool{}
	for _, i := range r.Instances {
		ordinals[i.Ordinal] = true
		taken[i.Host] = "has " + i.Name + " already"
		if i.Desired == model.DesiredRemoved {
			taken[i.Host] = "has not yet removed " + i.Name
		}
	}
	for _, i := range current {
		if at := slices.IndexFunc(hosts, func(h Host) bool { return h.Name == i.Host }); at >= 0 {
			centers[hosts[at].DataCenter]++
		}
	}
	var plan Plan
	var rejections []string
	pooled := slices.ContainsFunc(hosts, func(h Host) bool { return len(h.Pools) > 0 })
	candidates := slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool {
		reason := rejectionReason(r.Cluster.Spec, h, taken[h.Name], pooled)
		if reason != "" {
			rejections = append(rejections, h.Name+": "+reason)
		}
		return reason != ""
	})
	ordinal, replaces := 0, len(r.Instances) >= r.Cluster.Spec.Instances
	for ; missing > 0 && len(candidates) > 0; missing-- {
		best := slices.MinFunc(candidates, func(a, b Host) int {
			return cmp.Or(cmp.Compare(centers[a.DataCenter], centers[b.DataCenter]),
				cmp.Compare(a.Instances, b.Instances), strings.Compare(a.Name, b.Name))
		})
		for ordinals[ordinal] || replaces && hasTags(r.Cluster, ordinal) { // what is declared of one instance is not meant for another's copy
			ordinal++
		}
		ordinals[ordinal] = true
		centers[best.DataCenter]++
		plan.Add = append(plan.Add, Assignment{Ordinal: ordinal, Host: best.Name})
		candidates = slices.DeleteFunc(candidates, func(h Host) bool { return h.Name == best.Name })
	}
	if missing == 0 {
		return plan, nil
	}
	return plan, shortageError(r.Cluster, len(plan.Add), missing, rejections)
}

// hasTags says whether the manifest has something of its own for an instance.
func hasTags(c model.Cluster, ordinal int) bool {
	_, found := c.Spec.Tags[fmt.Sprintf("%s-%d", c.Name, ordinal)]
	return found
}

func shortageError(c model.Cluster, placed, missing int, rejections []string) error {
	reason := strings.Join(rejections, "; ")
	switch {
	case len(rejections) == 0 && placed == 0:
		reason = "there are no hosts"
	case len(rejections) == 0:
		reason = "every host has one already"
	}
	return model.Errorf(model.CodeUnavailable, "%s: no host for %d of %d instances (%s)",
		c.Name, missing, c.Spec.Instances, reason).
		At("spec.numberOfInstances").
		WithHint("add hosts, make these fit, or ask for %d instances; two of a cluster never share a host",
			c.Spec.Instances-missing)
}

// rejectionReason is what keeps a host from carrying a new instance, all of it; "" when nothing does. Pools of disks count where any
// host has some: elsewhere their names come from manifests that were written for other surroundings.
func rejectionReason(spec model.ClusterSpec, h Host, taken string, pooled bool) string {
	if taken != "" {
		return taken
	}
	var list []string
	if h.Drained {
		list = append(list, "is drained")
	}
	if !h.Alive {
		list = append(list, "is not alive")
	}
	if dcs := spec.Placement.DataCenters; !spec.Placement.Allows(h.DataCenter) {
		list = append(list, fmt.Sprintf("is in data center %q, not in %s", h.DataCenter, strings.Join(dcs, " or ")))
	}
	for _, key := range slices.Sorted(maps.Keys(spec.Placement.HostLabels)) {
		want := spec.Placement.HostLabels[key]
		if value, ok := h.Labels[key]; !ok {
			list = append(list, fmt.Sprintf("label %s=%s missing", key, want))
		} else if value != want {
			list = append(list, fmt.Sprintf("label %s is %s, not %s", key, value, want))
		}
	}
	if pooled && spec.Pool != "" && !slices.Contains(h.Pools, spec.Pool) {
		list = append(list, "has no pool of disks "+spec.Pool)
	}
	if !slices.ContainsFunc(h.Postgres, func(v model.PostgresVersion) bool { return v.Major == spec.Version }) {
		list = append(list, fmt.Sprintf("has no PostgreSQL %d", spec.Version))
	}
	return strings.Join(list, ", ")
}
