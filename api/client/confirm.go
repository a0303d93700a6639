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

type dryRunKey struct{}

// DryRun returns a context whose requests are checked, but change nothing. A route that cannot do that fails with
// model.CodeInvalid.
func DryRun(ctx context.Context) context.Context { return context.WithValue(ctx, dryRunKey{}, true) }

// completeQuery returns the query of r with the parameters of Selecting, Confirming and DryRun.
func completeQuery(ctx context.Context, r request) url.Values {
	query := url.Values{}
	maps.Copy(query, r.query)
	if selector, applies := selectorOf(ctx, r); applies {
		query.Set(api.SelectorParam, selector)
	}
	if r.method == http.MethodGet {
		return query
	}

	if names, _ := ctx.Value(confirmKey{}).([]string); len(names) > 0 {
		query[api.ConfirmParam] = names
	}
	if ctx.Value(dryRunKey{}) != nil {
		query.Set("dryRun", "true")
	}
	return query
}
