package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
)

// Incidents returns the latest failovers, switchovers and outages of a cluster.
func (c *Client) Incidents(ctx context.Context, name string, recent Recent) (api.Incidents, error) {
	return get[api.Incidents](ctx, c, clusterPath(name, "/incidents"), recent.query())
}

// Leftovers returns what pgctl has set aside for a cluster or, if that is empty, what belongs to none.
func (c *Client) Leftovers(ctx context.Context, cluster string) (api.Leftovers, error) {
	return get[api.Leftovers](ctx, c, leftoversPath(cluster), nil)
}

// DismissLeftover deletes one of [Client.Leftovers] for good. It fails with model.CodeRefused if that may be needed.
func (c *Client) DismissLeftover(ctx context.Context, cluster, id string) (api.ChangeResult, error) {
	path := leftoversPath(cluster) + "/" + url.PathEscape(id)
	return call[api.ChangeResult](ctx, c, request{method: http.MethodDelete, path: path})
}

func leftoversPath(cluster string) string {
	if cluster == "" {
		return "/leftovers"
	}
	return clusterPath(cluster, "/leftovers")
}
