package placement

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
)

// EvacuatedDataCenter is the data center that the primaries of all clusters avoid.
var EvacuatedDataCenter = settings.Key[string]{
	Name: "evacuated_data_center",
	Doc:  "Data center that all primaries avoid; set by pgctl host rebalance --evacuate",
}

// Results of Preference.
const (
	Avoided   = -1
	Neutral   = 0
	Preferred = 1
)

// Preference ranks a data center as the place of a cluster's primary; higher is better. evacuated is the value of
// EvacuatedDataCenter, which overrides the spec. It only orders choices that are safe, and never forbids one.
func Preference(p model.Placement, evacuated, dataCenter string) int {
	switch dataCenter {
	case "":
		return Neutral
	case evacuated:
		return Avoided
	case p.PrimaryDataCenter:
		return Preferred
	}
	return Neutral
}

// comparePreference orders hosts by the Preference of their data centers, best first.
func (r Request) comparePreference(a, b Host) int {
	p := r.Cluster.Spec.Placement
	return Preference(p, r.Evacuated, b.DataCenter) - Preference(p, r.Evacuated, a.DataCenter)
}
