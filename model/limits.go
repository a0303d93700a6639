package model

import (
	"errors"
	"fmt"
	"slices"
)

// TeamLimits restricts the clusters of a team. The zero value allows everything.
type TeamLimits struct {
	Hosts      []string          `json:"hosts,omitempty"`      // names of the hosts that may get its instances
	HostLabels map[string]string `json:"hostLabels,omitempty"` // labels that those hosts must have
	Instances  *int              `json:"instances,omitempty"`  // in all its clusters
	Storage    string            `json:"storage,omitempty"`    // sum of the volumes of those instances; see ParseSize
}

// Validate returns an error if a limit is malformed.
func (l TeamLimits) Validate() error {
	if _, ok := ParseSize(l.Storage); l.Storage != "" && !ok {
		return fmt.Errorf("storage %.40q is not a size such as 500Gi", l.Storage)
	}
	if l.Instances != nil && *l.Instances < 0 {
		return fmt.Errorf("instances must not be negative, but is %d", *l.Instances)
	}
	if l.Hosts != nil && len(l.Hosts) == 0 {
		return errors.New("hosts is empty; omit it to allow all hosts, or set instances to 0 to allow none")
	}
	return nil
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
	Instances int
	Storage   int64 // bytes
}

// Add counts n instances of c. A volume that grows automatically counts with its maximum.
func (u *Usage) Add(n int, c *Cluster) {
	const limit = 1 << 62 // beyond any limit that matters, and safe from overflow
	size := 0.0
	for _, kind := range VolumeKinds {
		size += float64(max(c.VolumeBytes(kind), SizeBytes(c.Spec.Volume(kind).AutoGrow.Maximum)))
	}
	u.Instances, u.Storage = u.Instances+n, int64(min(float64(u.Storage)+float64(n)*size, limit))
}

// Check returns a CodeRefused error if changing c takes its team's usage from before to after, and that is an increase
// beyond a limit. A team that is over a limit can therefore still make other changes.
func (l TeamLimits) Check(c *Cluster, before, after Usage) error {
	const hint = "stopped and deleted clusters count until they are purged; an admin can change the setting team_limits"
	if l.Instances != nil && after.Instances > max(before.Instances, *l.Instances) {
		return Errorf(CodeRefused, "team %s would have %d instances, but its limit is %d",
			c.Team, after.Instances, *l.Instances).At("spec.numberOfInstances").WithHint(hint)
	}
	limit, limited := ParseSize(l.Storage)
	switch {
	case limited && c.Spec.VolumeSize == "" && (after.Instances > before.Instances || after.Storage < before.Storage):
		return Errorf(CodeRefused, "is required, because the storage of team %s is limited", c.Team).At("spec.volume.size")
	case limited && after.Storage > before.Storage && float64(after.Storage) > limit:
		return Errorf(CodeRefused, "the instances of team %s would have %s in all, but its limit is %s",
			c.Team, FormatBytes(after.Storage), l.Storage).At("spec.volume.size").WithHint(hint)
	}
	return nil
}
