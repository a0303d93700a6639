package ui

import (
	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that serves the console.
func New() feature.Feature {
	return feature.Feature{Routes: routes(), Pages: pages(), Settings: declaredSettings()}
}
