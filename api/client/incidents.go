package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pgctl/pgctl/api"
)

// Incidents returns the latest failovers, switchovers and outages of a cluster. A limit of 0 means 20.
func (c *Client) Incidents(ctx context.Context, name string, limit int) (api.Incidents, error) {
	return get[api.Incidents](ctx, c, clusterPath(name, "/incidents"), url.Values{"limit": {strconv.Itoa(limit)}})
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
