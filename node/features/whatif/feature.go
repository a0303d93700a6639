package whatif

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/peer"
)

// New returns the feature that predicts what the loss of a host or a data center would do.
func New(d Deps) feature.Feature {
	return feature.Feature{
		Routes:  d.Routes(),
		Methods: map[string]peer.Method{methodPredict: peer.Handle(peer.ServersOnly, d.predictAll)},
	}
}
