package backend

import (
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/provision/postgres/tuning"
)

// explainTuning adds to the changes of derived parameters how they were derived. current is nil for a new cluster.
func explainTuning(changes []manifest.Change, current, wanted *model.Cluster) {
	derived := tuning.Derive(wanted)
	for i, c := range changes {
		name, isParameter := strings.CutPrefix(c.Path, "spec.postgresql.parameters.")
		switch {
		case !isParameter || c.Reason != "":
		case wanted.IsTuned(name):
			changes[i].Reason = "tuned: " + derived[name].Reason
		case current != nil && current.IsTuned(name):
			changes[i].Reason = "no longer tuned"
		}
	}
}
