package client

import (
	"context"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// selectingPaths are the routes that take api.SelectorParam.
var selectingPaths = []string{"/clusters", "/status", "/operations", "/events", "/rebalance"}

type selectorKey struct{}

// Selecting returns a context in which the lists of clusters, statuses, operations and events have only the clusters
// that match; see package selector. They fail with model.CodeNotFound if none would match whatever its health, and with
// model.CodeUnavailable if the daemon knows no selectors.
func Selecting(ctx context.Context, selector string) context.Context {
	return context.WithValue(ctx, selectorKey{}, selector)
}

// selectorOf returns the selector that applies to r, if any.
func selectorOf(ctx context.Context, r request) (selector string, applies bool) {
	selector, given := ctx.Value(selectorKey{}).(string)
	return selector, given && r.method == http.MethodGet && slices.Contains(selectingPaths, r.path)
}

// checkSelected keeps the answer of a daemon that has ignored the selector from passing for the selection.
func checkSelected(ctx context.Context, r request, response *http.Response) error {
	if _, applies := selectorOf(ctx, r); !applies || response.Header.Get(api.HeaderSelected) != "" {
		return nil
	}
	address := response.Request.URL.Host
	return model.Errorf(model.CodeUnavailable, "the daemon at %s is too old to select clusters", address).
		WithHint("run pgctl system upgrade")
}

// askers is the number of clusters that AskAll asks at once. A host admits as many lists.
const askers = 4

// AskAll calls ask for each cluster that is not stopped. It fails only if the clusters cannot be listed, the caller
// lacks the role, or ctx ends.
func AskAll[T any](
	ctx context.Context, c *Client, ask func(ctx context.Context, cluster string) (T, error),
) (out api.Answers[T], _ error) {
	list, err := c.Clusters(ctx, ReadOptions{})
	if err != nil {
		return out, err
	}
	var clusters []api.ClusterSummary
	for _, cluster := range list.Clusters {
		if cluster.Health == api.LevelStopped {
			out.Stopped = append(out.Stopped, cluster.Name)
		} else {
			clusters = append(clusters, cluster)
		}
	}

	answers := make([]T, len(clusters))
	failures := make([]error, len(clusters))
	var group errgroup.Group
	group.SetLimit(askers)
	for n, cluster := range clusters {
		group.Go(func() error {
			answers[n], failures[n] = ask(ctx, cluster.Name)
			if model.CodeOf(failures[n]) == model.CodeUnauthorized { // as it would be in every cluster
				return failures[n]
			}
			return ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return out, err
	}

	for n, cluster := range clusters {
		out.Add(cluster.Name, answers[n], failures[n])
	}
	return out, nil
}
