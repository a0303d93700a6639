// Package features lists the REST routes of all feature packages. The daemon serves this list, and the tests of
// package server check it against openapi.yaml and the access rules.
package features

import (
	"slices"

	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/tokens"
)

// Routes returns the routes of all features. It does not use store until a request is served.
func Routes(store server.Store) []server.Route {
	return slices.Concat(
		tokens.Routes(store),
	)
}
