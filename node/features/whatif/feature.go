package whatif

import (
	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that predicts what the loss of a host or a data center would do.
func New(d Deps) feature.Feature {
	return feature.Feature{Routes: d.Routes()}
}
