package defaults

import (
	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that gives new clusters the defaults of the installation.
func New() feature.Feature {
	return feature.Feature{
		Planner:  feature.Planner{Complete: []feature.Step{complete}, Review: []feature.ReviewFunc{explain}},
		Settings: declaredSettings(),
	}
}
