package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// TeamLimits restricts the clusters of a team. Counts that are nil have the defaults of WithDefaults.
type TeamLimits struct {
	Hosts      []string          `json:"hosts,omitempty"`      // names of the hosts that may get its instances
	HostLabels map[string]string `json:"hostLabels,omitempty"` // labels that those hosts must have
	Instances  *int              `json:"instances,omitempty"`  // in all its clusters
	Storage    string            `json:"storage,omitempty"`    // sum of the volumes of those instances; see ParseSize
	CPU        *CPUs             `json:"cpu,omitempty"`        // that those instances reserve in all
	Memory     string            `json:"memory,omitempty"`     // likewise; see ParseSize
	Clusters   *int              `json:"clusters,omitempty"`
	Ports      *int              `json:"ports,omitempty"`      // one for each cluster and pooler
	VirtualIPs *int              `json:"virtualIPs,omitempty"` // from the pools
	Secrets    *int              `json:"secrets,omitempty"`
	Classes    []string          `json:"classes,omitempty"` // of which each of its clusters must have one
	AllowList
}

// DefaultSecrets is the default of TeamLimits.Secrets.
const DefaultSecrets = 2000

// WithDefaults returns l with the counts that a team has unless an admin says otherwise, given how many ports and
// addresses in pools the installation has. It leaves half of each to the other teams.
func (l TeamLimits) WithDefaults(ports, addresses int) TeamLimits {
	l.Clusters = cmp.Or(l.Clusters, new(300))
	l.Ports = cmp.Or(l.Ports, new(max(ports/2, 3)))
	if addresses > 0 {
		l.VirtualIPs = cmp.Or(l.VirtualIPs, new(max(addresses/2, len(Services))))
	}
	return l
}

// Validate returns an error if a limit is malformed.
func (l TeamLimits) Validate() error {
	if _, ok := ParseSize(l.Storage); l.Storage != "" && !ok {
		return fmt.Errorf("storage %.40q is not a size such as 500Gi", l.Storage)
	}

	counts := []struct {
		key   string
		limit *int
	}{
		{"instances", l.Instances},
		{"clusters", l.Clusters},
		{"ports", l.Ports},
		{"virtualIPs", l.VirtualIPs},
		{"secrets", l.Secrets},
	}
	for _, count := range counts {
		if count.limit != nil && *count.limit < 0 {
			return fmt.Errorf("%s must not be negative, but is %d", count.key, *count.limit)
		}
	}

	if l.Hosts != nil && len(l.Hosts) == 0 {
		return errors.New("hosts is empty; omit it to allow all hosts, or set instances to 0 to allow none")
	}
	return cmp.Or(l.validateQuotas(), l.AllowList.Validate())
}

// Allows reports whether h may get a new instance of the team.
func (l TeamLimits) Allows(h *Host) bool {
	for key, want := range l.HostLabels {
		if value, ok := h.Labels[key]; !ok || value != want {
			return false
		}
	}
	return len(l.Hosts) == 0 || slices.Contains(l.Hosts, h.Name)
}

// Usage is what counts towards TeamLimits.
type Usage struct {
	Clusters, Instances, Ports, VirtualIPs int

	CPU             int64 // millicores
	Memory, Storage int64 // bytes
}

// Add counts c with n instances. A volume that grows automatically counts with its maximum.
func (u *Usage) Add(n int, c *Cluster, pools []VirtualIPPool) {
	u.Clusters++
	u.Instances += n

	u.Ports++
	for _, enabled := range []bool{c.Spec.Pooler.Primary, c.Spec.Pooler.Replica} {
		if enabled {
			u.Ports++
		}
	}

	for _, fixed := range c.Spec.VirtualIPs {
		if len(fixed) == 0 {
			u.VirtualIPs++
		}
		for _, address := range fixed {
			if InPool(pools, address) {
				u.VirtualIPs++
			}
		}
	}

	size := 0.0
	for _, kind := range VolumeKinds {
		size += float64(max(c.VolumeBytes(kind), SizeBytes(c.Spec.Volume(kind).AutoGrow.Maximum)))
	}

	const limit = 1 << 62 // beyond any limit that matters, and safe from overflow
	add := func(sum int64, each float64) int64 { return int64(min(float64(sum)+float64(n)*each, limit)) }
	u.Storage = add(u.Storage, size)
	u.CPU = add(u.CPU, float64(c.Spec.Resources.ReservedCPU()))
	u.Memory = add(u.Memory, float64(c.Spec.Resources.ReservedMemory()))
}

const limitHint = "stopped and deleted clusters count until they are purged; " +
	"an admin can change the setting team_limits"

// Check returns a CodeRefused error if changing c takes its team's usage from before to after, and that is an increase
// beyond a limit. A team that is over a limit can therefore still make other changes.
func (l TeamLimits) Check(c *Cluster, before, after Usage) error {
	for _, n := range []struct {
		what, field   string
		limit         *int
		before, after int
	}{
		{"clusters", "metadata.name", l.Clusters, before.Clusters, after.Clusters},
		{"instances", "spec.numberOfInstances", l.Instances, before.Instances, after.Instances},
		{"ports", "spec", l.Ports, before.Ports, after.Ports},
		{"virtual IPs", "spec", l.VirtualIPs, before.VirtualIPs, after.VirtualIPs},
	} {
		if n.limit != nil && n.after > max(n.before, *n.limit) {
			return Errorf(CodeRefused, "team %s would have %d %s, but its limit is %d", c.Team, n.after, n.what, *n.limit).
				At(n.field).WithHint(limitHint)
		}
	}

	limit, limited := ParseSize(l.Storage)
	switch {
	case limited && c.Spec.VolumeSize == "" && (after.Instances > before.Instances || after.Storage < before.Storage):
		return Errorf(CodeRefused, "is required, because the storage of team %s is limited", c.Team).At("spec.volume.size")
	case limited && after.Storage > before.Storage && float64(after.Storage) > limit:
		return Errorf(CodeRefused, "the instances of team %s would have %s in all, but its limit is %s",
			c.Team, FormatBytes(after.Storage), l.Storage).At("spec.volume.size").WithHint(limitHint)
	}
	return nil
}
