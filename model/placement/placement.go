// Package placement assigns the instances of a cluster to hosts. It does no I/O, and its result does not
// depend on the order of the hosts and instances in a request.
package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Request is the input of Place.
type Request struct {
	Cluster   model.Cluster
	Instances []model.Instance // existing instances; those being removed still occupy their ordinal and host
	Primary   string           // name of the primary, which is never removed; "" if there is none
	Hosts     []Host
	Limits    model.TeamLimits // of the cluster's team
	Evacuated string           // see EvacuatedDataCenter
	Intended  []string         // hosts that new instances take if they can; see Drain
}

// Host is a candidate host with its current liveness and load.
type Host struct {
	model.Host
	Alive     bool
	Faults    model.DiskFaults
	Room      Room
	Instances int // across all clusters
	Primaries int // of other clusters
}

// Assignment places the new instance CLUSTER-Ordinal on Host.
type Assignment struct {
	Ordinal     int
	Host        string
	Overcommits bool   // Host has no room for it
	Inherits    string // see model.Instance
}

// Instance returns the record of the new instance.
func (a Assignment) Instance(cluster string, incarnation model.Incarnation) model.Instance {
	return model.Instance{
		Name:        model.InstanceName(cluster, a.Ordinal),
		Cluster:     cluster,
		Ordinal:     a.Ordinal,
		Host:        a.Host,
		Incarnation: incarnation,
		Desired:     model.DesiredRunning,
		Inherits:    a.Inherits,
	}
}

// Plan is the next placement change. At most one field is set.
type Plan struct {
	Add        []Assignment // sorted by ordinal
	Remove     []string     // surplus instances, in removal order
	Evict      []string     // moving instances, to remove once their replacements have the data
	Switchover bool         // only the primary is left to remove; switch over once the replacements are ready
}

// Place returns the next change that brings the cluster's instances in line with its spec. An instance never
// changes hosts; one that has MoveTo set or is on a drained host is replaced by one that inherits its tags. A cluster
// scaled to 0 keeps its stopped instances, so its plan is empty.
//
// A new instance goes to the data center with the fewest instances of this cluster, then to that with the highest
// Preference, then to the least loaded host, then to the first host by name. Two instances of a cluster never share a
// host. Of the hosts chosen for a new cluster, the one with the highest Preference and then the fewest primaries gets
// instance 0, which becomes the first primary.
//
// A host must have room for the instance. Only the replacement of an instance on a dead host overcommits one, if no
// other is left.
//
// If there are too few suitable hosts, Place returns a partial plan and a model.CodeUnavailable error that
// gives the reason for each rejected host.
func Place(r Request) (Plan, error) {
	want := r.Cluster.Spec.Instances
	if want == 0 {
		return Plan{}, nil
	}

	staying, moving := splitByMoving(r.current(), r.Hosts)
	switch {
	case len(staying) > want:
		return Plan{Remove: removals(staying, len(staying)-want, r)}, nil
	case len(staying) < want:
		lost := slices.ContainsFunc(moving, func(i model.Instance) bool { return !r.isAlive(i.Host) })
		return additions(r, staying, want-len(staying), r.unclaimedTags(staying, moving), lost)
	}

	evict := removals(moving, len(moving), r)
	// The primary must go if it is moving or it was elected while being removed.
	isPrimary := func(i model.Instance) bool { return i.Name == r.Primary }
	primaryLeaves := slices.ContainsFunc(r.Instances, isPrimary) && !slices.ContainsFunc(staying, isPrimary)
	return Plan{Evict: evict, Switchover: len(evict) == 0 && primaryLeaves}, nil
}

// current returns the instances that are not being removed.
func (r Request) current() []model.Instance {
	return slices.DeleteFunc(slices.Clone(r.Instances), func(i model.Instance) bool {
		return i.Desired == model.DesiredRemoved
	})
}

func (r Request) isAlive(host string) bool {
	return slices.ContainsFunc(r.Hosts, func(h Host) bool { return h.Name == host && h.Alive })
}

// splitByMoving separates the instances that are to be replaced from the rest.
func splitByMoving(all []model.Instance, hosts []Host) (staying, moving []model.Instance) {
	for _, i := range all {
		if i.MoveTo != "" || slices.ContainsFunc(hosts, func(h Host) bool { return h.Name == i.Host && h.Drained }) {
			moving = append(moving, i)
		} else {
			staying = append(staying, i)
		}
	}
	return staying, moving
}

// removals picks up to n standbys to remove: those on dead hosts first, then damaged ones, then the highest ordinals.
func removals(current []model.Instance, n int, r Request) []string {
	worth := func(i model.Instance) int {
		switch {
		case !r.isAlive(i.Host):
			return 0
		case i.Damaged():
			return 1
		}
		return 2
	}
	sorted := slices.SortedFunc(slices.Values(current), func(a, b model.Instance) int {
		return cmp.Or(cmp.Compare(worth(a), worth(b)), cmp.Compare(b.Ordinal, a.Ordinal),
			strings.Compare(b.Name, a.Name))
	})

	var names []string
	for _, i := range sorted {
		if len(names) < n && i.Name != r.Primary {
			names = append(names, i.Name)
		}
	}
	return names
}

// additions places the missing instances, of which the first inherit the tags of origins. With overcommit, hosts
// without room come last instead of being rejected.
func additions(r Request, current []model.Instance, missing int, origins []string, overcommit bool) (Plan, error) {
	hosts := slices.SortedFunc(slices.Values(r.Hosts), func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	centers := map[string]int{} // instances of this cluster, by data center
	for _, i := range current {
		if at := slices.IndexFunc(hosts, func(h Host) bool { return h.Name == i.Host }); at >= 0 {
			centers[hosts[at].DataCenter]++
		}
	}

	var rejections []string
	obstacles := r.obstacles()
	shortages := map[string]int{}
	candidates := slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool {
		reason := obstacles[h.Name]
		for _, short := range r.lacks(h) {
			shortages[h.Name]++
			if reason == "" && (!overcommit || short.Enforced) {
				reason = "has no room: " + short.Resource.String() // no amounts, or each change would be reported again
			}
		}
		if reason != "" {
			rejections = append(rejections, h.Name+": "+reason)
		}
		return reason != ""
	})

	var plan Plan
	for ordinal := 0; missing > 0 && len(candidates) > 0; ordinal++ {
		best := slices.MinFunc(candidates, func(a, b Host) int {
			return cmp.Or(cmp.Compare(shortages[a.Name], shortages[b.Name]),
				cmp.Compare(slices.Index(r.Intended, b.Name), slices.Index(r.Intended, a.Name)),
				cmp.Compare(centers[a.DataCenter], centers[b.DataCenter]),
				r.comparePreference(a, b),
				cmp.Compare(len(a.lowDisks(&r.Cluster.Spec)), len(b.lowDisks(&r.Cluster.Spec))),
				cmp.Compare(a.Instances, b.Instances), strings.Compare(a.Name, b.Name))
		})
		a := Assignment{Host: best.Name, Overcommits: shortages[best.Name] > 0}
		if n := len(plan.Add); n < len(origins) {
			a.Inherits = origins[n]
		}
		ordinal = r.freeOrdinal(ordinal, a.Inherits != "")
		a.Ordinal = ordinal
		centers[best.DataCenter]++
		plan.Add = append(plan.Add, a)
		candidates = slices.DeleteFunc(candidates, func(h Host) bool { return h.Name == best.Name })
		missing--
	}
	if len(r.Instances) == 0 {
		r.choosePrimary(plan.Add)
	}

	if missing == 0 {
		return plan, nil
	}
	return plan, shortageError(r.Cluster, len(plan.Add), missing, rejections)
}

// obstacles returns, by host, why it cannot take a new instance even if it has room. It is "" if it can.
func (r Request) obstacles() map[string]string {
	taken := map[string]string{}
	for _, i := range r.Instances {
		taken[i.Host] = "already runs " + i.Name
		if i.Desired == model.DesiredRemoved {
			taken[i.Host] = "has not yet removed " + i.Name
		}
	}

	pooled := slices.ContainsFunc(r.Hosts, func(h Host) bool { return len(h.Pools) > 0 })
	reasons := map[string]string{}
	for _, h := range r.Hosts {
		reasons[h.Name] = cmp.Or(rejectionReason(r.Cluster.Spec, h, taken[h.Name], pooled), h.portObstacle(&r.Cluster))
		if !r.Limits.Allows(&h.Host) {
			reasons[h.Name] = "is not among the hosts of team " + r.Cluster.Team
		} else if o := r.Cluster.Status.Data.Origin; o != nil && o.Host != "" && o.Host != h.Name && len(r.Instances) == 0 {
			reasons[h.Name] = "is not the host of the thin clone's source"
		}
	}
	return reasons
}

// freeOrdinal returns the lowest ordinal for a new instance that is at least from. A replacement must not pick up tags
// that were written for an earlier instance of the same name, and no instance those that another has inherited. An heir
// does not take the name of an upstream, which could close a cycle.
func (r Request) freeOrdinal(from int, isHeir bool) int {
	spec := &r.Cluster.Spec
	reserved := map[string]bool{}
	for _, i := range r.Instances {
		reserved[model.InstanceName(r.Cluster.Name, i.Ordinal)] = true
		reserved[spec.TagsOrigin(i.Name)] = true
	}
	if isHeir || len(r.Instances) >= spec.Instances {
		for name, t := range spec.DeclaredTags() {
			reserved[name] = true
			reserved[t.From] = reserved[t.From] || isHeir
		}
	}

	from = max(from, r.Cluster.Status.Data.FirstOrdinal)
	for reserved[model.InstanceName(r.Cluster.Name, from)] {
		from++
	}
	return from
}

// unclaimedTags returns, in order, the origins of the tags that moving instances have and staying instances lack.
func (r Request) unclaimedTags(staying, moving []model.Instance) []string {
	origins := map[string]bool{}
	for _, i := range moving {
		origins[r.Cluster.Spec.TagsOrigin(i.Name)] = true
	}
	for _, i := range staying {
		delete(origins, r.Cluster.Spec.TagsOrigin(i.Name))
	}
	delete(origins, "")
	return slices.Sorted(maps.Keys(origins))
}

// choosePrimary swaps hosts so that the first assignment has the best one for the primary.
func (r Request) choosePrimary(added []Assignment) {
	hosts := map[string]Host{}
	for _, h := range r.Hosts {
		hosts[h.Name] = h
	}

	best := 0
	for at, a := range added {
		host := hosts[a.Host]
		rival := hosts[added[best].Host]
		if cmp.Or(r.comparePreference(host, rival), cmp.Compare(host.Primaries, rival.Primaries)) < 0 {
			best = at
		}
	}
	if best != 0 {
		added[0].Host, added[best].Host = added[best].Host, added[0].Host
	}
}

func shortageError(c model.Cluster, placed, missing int, rejections []string) error {
	reason := strings.Join(rejections, "; ")
	switch {
	case len(rejections) == 0 && placed == 0:
		reason = "there are no hosts"
	case len(rejections) == 0:
		reason = "every host already runs an instance of this cluster"
	}

	return model.Errorf(model.CodeUnavailable, "%s: no host for %d of %d instances (%s)",
		c.Name, missing, c.Spec.Instances, reason).
		At("spec.numberOfInstances").
		WithHint("add suitable hosts or request %d instances; each instance needs its own host",
			c.Spec.Instances-missing)
}

// rejectionReason lists why h cannot take a new instance, or returns "" if it can. The storage pool is
// checked only if some host defines pools; otherwise the name is probably a leftover Kubernetes storage
// class.
func rejectionReason(spec model.ClusterSpec, h Host, taken string, pooled bool) string {
	if taken != "" {
		return taken
	}
	if h.Unapproved {
		return "is not approved"
	}
	if h.Witness {
		return "is a witness"
	}

	var list []string
	if h.Drained {
		list = append(list, "is drained")
	}
	if !h.Alive {
		list = append(list, "is unreachable")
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
		list = append(list, "has no storage pool "+spec.Pool)
	}
	if wal := spec.WALVolume.Pool; wal != "" && !slices.Contains(h.Pools, wal) {
		list = append(list, "has no storage pool "+wal)
	}
	if slices.ContainsFunc(h.lowDisks(&spec), isFull) {
		list = append(list, "has a full disk")
	}
	if state := h.faultyDisk(&spec); state != "" {
		list = append(list, "has a "+string(state)+" disk")
	}

	if _, ok := h.Installation(spec.Version); !ok {
		list = append(list, fmt.Sprintf("has no PostgreSQL %d", spec.Version))
	}
	for _, r := range Unmet(spec, &h.Host) {
		list = append(list, fmt.Sprintf("has no %s %s", r.Kind, r.Name))
	}
	return strings.Join(list, ", ")
}
