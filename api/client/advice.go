package client

import (
	"context"

	"github.com/pgctl/pgctl/api"
)

// Advice examines a cluster, which can take 20 seconds.
func (c *Client) Advice(ctx context.Context, name string) (api.ClusterAdvice, error) {
	return get[api.ClusterAdvice](ctx, c, clusterPath(name, "/advice"), nil)
}

// AllAdvice examines the clusters of AskAll. The error of one is among its Unchecked.
func (c *Client) AllAdvice(ctx context.Context) (api.AllAdvice, error) {
	all, err := AskAll(ctx, c, func(ctx context.Context, name string) (api.ClusterAdvice, error) {
		advice, err := c.Advice(ctx, name)
		if err != nil {
			everything := api.Unchecked{Subject: "everything", Reason: err.Error(), Failed: true}
			advice = api.ClusterAdvice{Cluster: name, Advice: []api.Advice{}, Unchecked: []api.Unchecked{everything}}
		}
		return advice, nil
	})
	return append(api.AllAdvice{}, all.Answers...), err
}
