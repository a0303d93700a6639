package client

import (
	"context"
	"maps"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
)

type confirmKey struct{}

// Confirming returns a context whose requests accept that the change of the named secrets, settings or clusters makes
// backups unreadable. See api.ConfirmParam.
func Confirming(ctx context.Context, names ...string) context.Context {
	return context.WithValue(ctx, confirmKey{}, names)
}

// confirmedQuery returns the query of r with the names that were passed to Confirming.
func confirmedQuery(ctx context.Context, r request) url.Values {
	names, _ := ctx.Value(confirmKey{}).([]string)
	if len(names) == 0 || r.method == http.MethodGet {
		return r.query
	}
	query := url.Values{}
	maps.Copy(query, r.query)
	query[api.ConfirmParam] = names
	return query
}
