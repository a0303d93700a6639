package daemon

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/postgres/source"
)

func (d *daemon) sourceDeps() instance.SourceDeps {
	return instance.SourceDeps{
		Login: func(ctx context.Context, c *model.Cluster) (source.Login, error) {
			data, err := d.namedSecrets.Read(ctx, imports.SecretOf(d.store.State(), c))
			if err != nil {
				return source.Login{}, err
			}
			return source.ParseLogin(data)
		},
		Repository: d.backups.OriginAccess,
		Groups:     func(c *model.Cluster) []uint32 { return backups.OriginGroups(c, d.config.PostgresUser) },
	}
}
