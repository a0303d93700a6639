package client

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Services returns the sections of a libpq connection service file by service name: the primary of each cluster
// under its name, and its standbys under NAME-repl unless that is the name of a cluster too. Without names it covers
// all clusters that the caller may see, except those that have no address of the requested kind.
func (c *Client) Services(ctx context.Context, names []string, request api.DSNRequest) (map[string]api.DSN, error) {
	all := len(names) == 0
	if all {
		list, err := c.Clusters(ctx, ReadOptions{})
		if err != nil {
			return nil, err
		}
		for _, cluster := range list.Clusters {
			names = append(names, cluster.Name)
		}
	}
	services := map[string]api.DSN{}
	for _, name := range names {
		for service, replica := range map[string]bool{name: false, name + "-repl": true} {
			if replica && slices.Contains(names, service) {
				continue
			}
			request.Replica = replica
			out, err := c.DSN(ctx, name, request)
			switch code := model.CodeOf(err); {
			case err == nil:
				services[service] = out
			case !all || code != model.CodeRefused && code != model.CodeNotFound:
				return nil, err
			}
		}
	}
	return services, nil
}
