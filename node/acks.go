package node

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// requiredAcks returns the number of standbys that a commit should wait for. Asynchronous-only and leaving
// standbys do not count. With acrossDataCenters, only standbys outside the primary's data center count.
func requiredAcks(state State, cluster model.Cluster, instances []model.Instance, l model.Leadership) int {
	if cluster.OpensWithoutStandbys() && !l.Serving {
		return 0
	}

	durability := cluster.Spec.Durability
	wanted := cluster.Spec.Instances
	staying := 0
	for _, i := range instances {
		if i.Desired != model.DesiredRemoved {
			staying++
		}
	}

	primary := l.Primary
	if primary == "" {
		primary = l.Rule.Primary
	}

	eligible := 0
	moving := 0
	center := "" // the primary's
	centers := map[string]int{}
	for _, i := range instances {
		if i.Incarnation != primary && (i.Desired == model.DesiredRemoved || cluster.Spec.Tags[i.Name].AsyncOnly()) {
			continue
		}
		eligible++
		if staying > wanted && isMoving(state, i) {
			moving++
			if i.Incarnation != primary {
				continue // its replacement is counted instead
			}
		}
		host, _ := state.Host(i.Host)
		centers[host.DataCenter]++
		if i.Incarnation == primary {
			center = host.DataCenter
		}
	}

	remote := 0
	for name, count := range centers {
		if name != center {
			remote += count
		}
	}
	if durability.AcrossDataCenters && durability.Mode == model.Quorum && remote > 0 {
		return (remote + 1) / 2
	}

	eligible -= min(moving, max(0, staying-wanted))
	unplaced := max(0, wanted-staying) // assume that they will be eligible
	return durability.Acks(min(wanted, eligible+unplaced))
}

// inAnyRule reports whether commits or an election may still depend on the incarnation.
func inAnyRule(l model.Leadership, incarnation model.Incarnation) bool {
	return incarnation == l.Primary || incarnation == l.Rule.Primary ||
		ha.JointRule(ha.ElectionRule(&l), l.EffectiveRule()).HasStandby(incarnation)
}
