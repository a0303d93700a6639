package api

import (
	"fmt"
	"slices"
)

// NeedsAttention reports whether somebody should look at the cluster.
func (c *ClusterStatus) NeedsAttention() bool {
	hasFailedWork := c.Maintenance != nil && c.Maintenance.Failure != ""
	return len(c.Problems) > 0 || hasFailedWork || (c.Health != LevelHealthy && c.Health != LevelStopped)
}

// GroupByTrouble returns the clusters that need attention. Those in a group have the same health, and problems of the
// same kinds on the same hosts. The groups and their members keep the order of all.
func GroupByTrouble(all []ClusterStatus) (groups [][]ClusterStatus) {
	at := map[string]int{} // index in groups, by trouble
	for _, c := range all {
		if !c.NeedsAttention() {
			continue
		}

		trouble := c.trouble()
		if _, seen := at[trouble]; !seen {
			at[trouble] = len(groups)
			groups = append(groups, nil)
		}
		groups[at[trouble]] = append(groups[at[trouble]], c)
	}
	return groups
}

func (c *ClusterStatus) trouble() string {
	var problems []string
	for _, p := range c.Problems {
		problems = append(problems, string(p.Code)+"@"+p.Host)
	}
	if c.Maintenance != nil && c.Maintenance.Failure != "" {
		problems = append(problems, "planned work of "+c.Name)
	}
	slices.Sort(problems)
	return fmt.Sprint(c.Health, slices.Compact(problems))
}
