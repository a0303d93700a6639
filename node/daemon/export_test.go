package daemon

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/model"
)

// RunWithInstances runs a daemon whose instances come from open instead of PostgreSQL.
func RunWithInstances(
	ctx context.Context, cfg config.Daemon, open func(node.Store, model.Instance) node.InstanceManager,
) (err error) {
	d := &daemon{config: cfg, version: "test", log: slog.New(slog.DiscardHandler), started: time.Now()}
	defer func() {
		for _, closer := range slices.Backward(d.closers) {
			err = errors.Join(err, closer())
		}
	}()
	if d.identity, err = identity.Load(cfg); err != nil {
		return err
	}
	if err := d.prepareHost(ctx); err != nil {
		return err
	}
	if err := d.open(); err != nil {
		return err
	}
	d.node.OpenInstance = func(i model.Instance, _ model.Cluster) (node.InstanceManager, error) {
		return open(d.node.Store, i), nil
	}
	return d.serve(ctx)
}
