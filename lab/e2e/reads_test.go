package e2e

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/provision/contexts"
)

// readAPI is getJSON without the command, for conditions that are polled: starting pgctl ten times a second takes a
// third of a CPU. Like the command, it connects anew, so it follows stopped hosts and replaced certificates.
func readAPI[T any](t testing.TB, read func(context.Context, *client.Client) (T, error)) (result T) {
	t.Helper()
	err := harness.Poll(context.Background(), waitTimeout, "an answer of the API", func(ctx context.Context) error {
		c, err := testbed.newClient()
		if err != nil {
			return err
		}
		defer c.Close()

		result, err = read(ctx, c)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func (p *playground) newClient() (*client.Client, error) {
	c, err := contexts.Load(filepath.Join(p.dir, "client.toml"), "", true)
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{Addresses: c.Addresses, CA: c.CA, Cert: c.Cert, Key: c.Key})
}

func readDetail(t testing.TB, cluster string) api.ClusterDetail {
	t.Helper()
	return readAPI(t, func(ctx context.Context, c *client.Client) (api.ClusterDetail, error) {
		return c.Cluster(ctx, cluster, client.ReadOptions{})
	})
}

func readStatus(t testing.TB, cluster string) api.StatusResponse {
	t.Helper()
	return readAPI(t, func(ctx context.Context, c *client.Client) (api.StatusResponse, error) {
		return c.Status(ctx, cluster, client.ReadOptions{})
	})
}

func readBackups(t testing.TB, cluster string) api.Backups {
	t.Helper()
	return readAPI(t, func(ctx context.Context, c *client.Client) (api.Backups, error) {
		return c.Backups(ctx, cluster, client.ReadOptions{})
	})
}
