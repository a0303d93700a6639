package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// The Raft state machine refuses commands by the arithmetic in this file, so all servers must compute the same. A
// change that affects existing specs needs a new feature level.

// Resource is something of a host that instances reserve.
type Resource struct {
	Kind string // cpu, memory or storage
	Pool string // of storage; "" is the data directory
}

// CPU is counted in millicores, and Memory in bytes.
var (
	CPU    = Resource{Kind: "cpu"}
	Memory = Resource{Kind: "memory"}
)

// Storage returns the resource for the bytes of a storage pool.
func Storage(pool string) Resource { return Resource{Kind: "storage", Pool: pool} }

// Format returns an amount of r with its unit.
func (r Resource) Format(n int64) string {
	if r == CPU {
		return model.FormatCPU(n)
	}
	if n < 0 {
		return "-" + model.FormatBytes(-n)
	}
	return model.FormatBytes(n)
}

// String returns a name for messages, such as "storage in pool fast".
func (r Resource) String() string {
	switch {
	case r == CPU:
		return "CPUs"
	case r.Pool != "":
		return "storage in pool " + r.Pool
	}
	return r.Kind
}

// field returns the manifest field that asks for r.
func (r Resource) field(spec *model.ClusterSpec) string {
	switch {
	case r == CPU && spec.Resources.CPURequest > 0, r == Memory && spec.Resources.MemoryRequest > 0:
		return "spec.resources.requests." + r.Kind
	case r == CPU, r == Memory:
		return "spec.resources.limits." + r.Kind
	case r.Pool != "" && r.Pool == spec.WALVolume.Pool && r.Pool != spec.Pool:
		return model.WALVolume.Field() + ".size"
	}
	return "spec.volume.size"
}

// Amounts holds a quantity of each resource.
type Amounts map[Resource]int64

// maxAmount is beyond any host, and keeps sums from overflowing.
const maxAmount = 1 << 61

// Add adds more to a.
func (a Amounts) Add(more Amounts) {
	for r, n := range more {
		a[r] = min(a[r]+n, maxAmount)
	}
}

// Beyond returns by how much a exceeds held. It omits the resources for which it does not.
func (a Amounts) Beyond(held Amounts) Amounts {
	more := Amounts{}
	for r, n := range a {
		if n > held[r] {
			more[r] = n - held[r]
		}
	}
	return more
}

// Demand returns what a new instance of c reserves on h. A stopped or deleted cluster reserves only storage.
func Demand(c *model.Cluster, h *model.Host) Amounts { return demand(c, h, c.Spec.Pool) }

// Held returns what the existing instance i of c reserves on its host h.
func Held(c *model.Cluster, i *model.Instance, h *model.Host) Amounts {
	if i.Pool != nil {
		return demand(c, h, *i.Pool)
	}
	return Demand(c, h)
}

func demand(c *model.Cluster, h *model.Host, pool string) Amounts {
	all := Amounts{}
	if r := c.Spec.Resources; c.Deleted == nil && c.Spec.Instances > 0 {
		all[CPU] = min(r.ReservedCPU(), maxAmount)
		all[Memory] = min(r.ReservedMemory(), maxAmount)
	}

	pools := map[model.VolumeKind]string{model.DataVolume: h.PoolFor(pool), model.WALVolume: c.Spec.WALVolume.Pool}
	for kind, pool := range pools {
		size := c.VolumeBytes(kind)
		if size > 0 && slices.Contains(h.EnforcingPools, pool) {
			size = max(size, model.MinVolumeSize)
		}
		if kind == model.DataVolume || pool != "" {
			all.Add(Amounts{Storage(pool): size})
		}
	}

	maps.DeleteFunc(all, func(_ Resource, n int64) bool { return n <= 0 })
	return all
}

// Overcommit holds, by Resource.Kind, the factor by which reservations may exceed what a host has. A factor of 0 turns
// the check off.
type Overcommit map[string]float64

// Room is a host's capacity and what is reserved of it. The zero value has room for everything.
type Room struct {
	Capacity   *model.Capacity // nil if the host does not report it
	Overcommit Overcommit
	Reserved   Amounts
	Disks      []model.DiskUsage // what is really in use, whatever is reserved
	Ports      Ports
}

// With returns a copy of r, the room of h, with a new instance of c.
func (r Room) With(c *model.Cluster, h *model.Host) Room {
	reserved := Demand(c, h)
	reserved.Add(r.Reserved)
	r.Ports.Clusters = append(slices.Clip(r.Ports.Clusters), c)
	r.Reserved = reserved
	return r
}

// Total returns how much of a resource the host has, or 0 if that is unknown.
func (r Room) Total(of Resource) int64 {
	switch {
	case r.Capacity == nil:
		return 0
	case of == CPU:
		return r.Capacity.CPU
	case of == Memory:
		return r.Capacity.Memory
	}
	return r.Capacity.Pools[of.Pool].Total
}

// Left returns how much of a resource can still be reserved, which is negative on an overcommitted host. limited is
// false if any amount can.
func (r Room) Left(of Resource) (left int64, limited bool) {
	total := r.Total(of)
	factor := r.Overcommit[of.Kind]
	if r.enforced(of) {
		return min(total-r.Reserved[of], r.Capacity.Pools[of.Pool].Free), true
	}
	return int64(min(float64(total)*factor, maxAmount)) - r.Reserved[of], total > 0 && factor > 0
}

func (r Room) enforced(of Resource) bool {
	return r.Capacity != nil && of == Storage(of.Pool) && r.Capacity.Pools[of.Pool].Enforced
}

// Shortage is a resource of which a host has too little left.
type Shortage struct {
	Resource     Resource
	Needed, Left int64
	Enforced     bool // overcommitting is impossible
}

// String returns a predicate for the host, such as "has 1024 MiB of memory left, but needs 4096 MiB".
func (s Shortage) String() string {
	r := s.Resource
	of := " of "
	if r == CPU {
		of = " "
	}
	return fmt.Sprintf("has %s%s%s left, but needs %s", r.Format(max(s.Left, 0)), of, r, r.Format(s.Needed))
}

// Lacks returns what keeps the host from reserving more, sorted by resource.
func (r Room) Lacks(more Amounts) (short []Shortage) {
	for of, needed := range more {
		if left, limited := r.Left(of); limited && needed > left {
			short = append(short, Shortage{Resource: of, Needed: needed, Left: left, Enforced: r.enforced(of)})
		}
	}
	slices.SortFunc(short, func(a, b Shortage) int {
		return cmp.Or(strings.Compare(a.Resource.Kind, b.Resource.Kind), strings.Compare(a.Resource.Pool, b.Resource.Pool))
	})
	return short
}

// Shortages holds what hosts lack, by host name.
type Shortages map[string][]Shortage

// Err returns nil if no host lacks anything. Otherwise it returns a model.CodeRefused error, "no room for SUBJECT",
// that says what is short and where. Its field is that of the first shortage in spec.
func (s Shortages) Err(spec *model.ClusterSpec, subject string) error {
	const maxListed = 6
	var list []string
	var first Shortage
	for _, host := range slices.Sorted(maps.Keys(s)) {
		for _, short := range s[host] {
			list = append(list, host+" "+short.String())
			if len(list) == 1 {
				first = short
			}
		}
	}
	if len(list) == 0 {
		return nil
	}

	if len(list) > maxListed {
		list = append(list[:maxListed:maxListed], fmt.Sprintf("and %d more", len(list)-maxListed))
	}
	hint := "request less, or make room; pgctl host list shows what is left"
	if !first.Enforced {
		hint += ", and an admin can raise the setting overcommit." + first.Resource.Kind
	}
	return model.Errorf(model.CodeRefused, "no room for %s: %s", subject, strings.Join(list, "; ")).
		At(first.Resource.field(spec)).WithHint("%s", hint)
}

// lacks returns what keeps h from taking a new instance. A host on which the cluster has reserved room lacks nothing.
func (r Request) lacks(h Host) []Shortage {
	if slices.Contains(r.Cluster.Status.Reserved, h.Name) {
		return nil
	}
	return h.Room.Lacks(Demand(&r.Cluster, &h.Host))
}

// Reserve returns the hosts, sorted, that would get the instances that the cluster is missing. If a lack of room leaves
// any without a host, it also returns the error of [Shortages.Err]. Other obstacles are no error.
func Reserve(r Request) (hosts []string, err error) {
	current := r.current()
	missing := r.Cluster.Spec.Instances - len(current)
	if missing <= 0 {
		return nil, nil
	}

	plan, _ := additions(r, current, missing, nil, false)
	for _, a := range plan.Add {
		hosts = append(hosts, a.Host)
	}
	slices.Sort(hosts)
	missing -= len(hosts)
	if missing == 0 {
		return hosts, nil
	}

	short := Shortages{}
	obstacles := r.obstacles()
	for _, h := range r.Hosts {
		if obstacles[h.Name] == "" {
			short[h.Name] = r.lacks(h)
		}
	}
	return hosts, short.Err(&r.Cluster.Spec, fmt.Sprintf("%d of %d instances", missing, r.Cluster.Spec.Instances))
}
