package imports

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/postgres/source"
)

// New returns the feature that takes over databases from outside the installation.
func New(env feature.Env) feature.Feature {
	prober := Prober{DataDir: env.Config.DataDir, Versions: env.Postgres.Versions}
	return feature.Feature{
		Routes: routes(env.Store, env.Peers),
		Methods: map[string]peer.Method{
			MethodProbe:        peer.Handle(peer.ServersOnly, prober.Probe),
			methodInstallation: peer.Handle(peer.ServersOnly, prober.describeInstallation),
		},
		Planner:    feature.Planner{Prepare: []feature.Step{CheckSpec}},
		Operations: operations.Kinds{model.OpCutover: {Track: TrackCutover, Cancel: migrations.CancelCutover}},
		Secrets:    secrets.Checks{Clusters: SecretUses},
		Hooks:      feature.Hooks{Instance: instance.Hooks{SourceLogin: SourceLogin(env)}},
	}
}

// SourceLogin returns the function that reads the credentials for the source of a cluster. That fails if their secret
// is unreadable or malformed.
func SourceLogin(env feature.Env) func(context.Context, *model.Cluster) (source.Login, error) {
	return func(ctx context.Context, c *model.Cluster) (source.Login, error) {
		data, err := env.Secrets.Read(ctx, SecretOf(env.Store.State(), c))
		if err != nil {
			return source.Login{}, err
		}
		return source.ParseLogin(data)
	}
}
