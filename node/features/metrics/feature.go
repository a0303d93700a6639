package metrics

import (
	"net/http"

	"github.com/pgctl/pgctl/node/feature"
)

// New returns the feature that serves Prometheus metrics. apiHandler is the REST API of the daemon.
func New(env feature.Env, components Components, apiHandler http.Handler) feature.Feature {
	return feature.Feature{
		Routes: routes(exporter{env, components}),
		Pages:  map[string]http.Handler{"/metrics": atRoot(apiHandler)},
	}
}
