package daemon

import (
	"context"

	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/pamoauth"
)

func (d *daemon) newTokenChecker() *pamoauth.Checker {
	return &pamoauth.Checker{
		Config: func() pamoauth.Config { return pamoauth.ConfigFrom(d.store.State().SettingValue) },
		Secret: func(ctx context.Context, name, key string) (string, error) {
			return d.namedSecrets.Value(ctx, secrets.Ref{Name: name}, key)
		},
	}
}

// serveTokenLogins answers the PAM module of the local instances.
func (d *daemon) serveTokenLogins(ctx context.Context) error {
	s := &pamoauth.Server{
		Checker: d.tokenChecker, SocketDir: d.config.SocketDir, OSUser: d.config.PostgresUser, Log: d.log,
	}
	return s.Run(ctx)
}
