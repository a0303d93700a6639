package daemon

import (
	"context"
	"os"

	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/packaging/pam"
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

// tokenRole implements instance.Deps.TokenRole. Without pgctl's service file, PAM would fall back to the host's
// passwords.
func (d *daemon) tokenRole() string {
	lookup := d.store.State().SettingValue
	if !pamoauth.ConfigFrom(lookup).Enabled() {
		return ""
	}
	if _, err := os.Stat(pam.ServicePath); err != nil {
		return ""
	}
	return teams.PAMRole.Get(lookup)
}

// serveTokenLogins answers the PAM module of the local instances.
func (d *daemon) serveTokenLogins(ctx context.Context) error {
	s := &pamoauth.Server{
		Checker: d.tokenChecker, SocketDir: d.config.SocketDir, OSUser: d.config.PostgresUser, Log: d.log,
	}
	return s.Run(ctx)
}
