package oidc

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/packaging/pam"
	"github.com/pgctl/pgctl/pamoauth"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/userfs"
)

// New returns the feature that lets people log in to the API and to PostgreSQL with the tokens of their identity
// provider.
func New(env feature.Env) feature.Feature {
	checker := &pamoauth.Checker{
		Config: func() pamoauth.Config { return pamoauth.ConfigFrom(env.Store.State().SettingValue) },
		Secret: func(ctx context.Context, name, key string) (string, error) {
			return env.Secrets.Value(ctx, secrets.Ref{Owner: model.Installation, Name: name}, key)
		},
	}
	logins := Logins{Store: env.Store, Checker: checker}
	servePAM := func(ctx context.Context) error {
		s := &pamoauth.Server{
			Checker:   checker,
			SocketDir: env.Config.SocketDir,
			OSUser:    env.Config.PostgresUser,
			Log:       env.Log,
		}
		return s.Run(ctx)
	}

	return feature.Feature{
		Routes:   logins.Routes(),
		Services: []service.Service{{Name: "token-logins", Run: servePAM}},
		Settings: slices.Concat(pamoauth.Settings(), declaredSettings()),
		Secrets:  secrets.Checks{Clusters: secretUses, Installation: settingUses},
		Hooks:    feature.Hooks{People: logins, Instance: instance.Hooks{TokenRole: logins.tokenRole}},
	}
}

// tokenRole implements instance.Deps.TokenRole. Without pgctl's service file, PAM would fall back to the host's
// passwords.
func (l Logins) tokenRole() string {
	lookup := l.Store.State().SettingValue
	if !pamoauth.ConfigFrom(lookup).Enabled() {
		return ""
	}
	if _, err := userfs.Own.Stat(pam.ServicePath); err != nil {
		return ""
	}
	return teams.PAMRole.Get(lookup)
}

// secretUses lets the hosts of every cluster check tokens.
func secretUses(state *fsm.State, _ *model.Cluster) []secrets.Use {
	return settingUses(state, state.SettingValue)
}

// settingUses returns the credentials with which a host gets and checks the tokens of logins.
func settingUses(_ *fsm.State, get settings.Lookup) []secrets.Use {
	var uses []secrets.Use
	add := func(setting, name string, keys ...string) {
		if name != "" {
			uses = append(uses, secrets.Use{
				Ref: secrets.Ref{Owner: model.Installation, Name: name}, Field: setting, User: "setting " + setting, Keys: keys,
			})
		}
	}

	config := pamoauth.ConfigFrom(get)
	add("oidc.introspection_secret_name", config.IntrospectionSecret, pamoauth.ClientIDKey, pamoauth.ClientSecretKey)
	add("oidc.client_secret_name", config.ClientSecret, pamoauth.ClientSecretKey)
	return uses
}
