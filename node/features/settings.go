package features

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/discovery/patroni"
	"github.com/pgctl/pgctl/node/features/advice"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/features/defaults"
	"github.com/pgctl/pgctl/node/features/gitsync"
	"github.com/pgctl/pgctl/node/features/healing"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/features/logs"
	"github.com/pgctl/pgctl/node/features/people"
	"github.com/pgctl/pgctl/node/features/scrub"
	"github.com/pgctl/pgctl/node/features/subscriptions"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/features/ui"
	"github.com/pgctl/pgctl/node/features/webhooks"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/pamoauth"
	"github.com/pgctl/pgctl/raftstore"
)

// Settings returns the installation settings of all features. Any other key is refused.
func Settings() settings.Registry {
	return settings.NewRegistry(slices.Concat(
		advice.Settings(),
		backups.Settings(),
		kits.Settings(),
		capacity.Settings(),
		defaults.Settings(),
		healing.Settings(),
		scrub.Settings(),
		rawSettings(),
		maintenanceSettings(),
		[]settings.Declaration{settings.AllowUntestedMajors, node.HostTimeout, node.MaxReplicaLag},
		teams.Settings(),
		pamoauth.Settings(),
		people.Settings(),
		secrets.Settings(),
		ui.Settings(),
		webhooks.Settings(),
	)...)
}

// SecretUses returns the secrets that a cluster's spec and the settings refer to. The cluster's hosts can read these
// and no others.
func SecretUses(state *raftstore.State, cluster *model.Cluster) []secrets.Use {
	var all []secrets.Use
	for _, uses := range []secrets.Uses{
		backups.SecretUses,
		imports.SecretUses,
		subscriptions.SecretUses,
		teams.SecretUses,
		func(state *raftstore.State, _ *model.Cluster) []secrets.Use {
			return introspectionSecret(state.SettingValue)
		},
		secrets.TLSUses,
	} {
		all = append(all, uses(state, cluster)...)
	}
	return all
}

// SecretChecks returns everything against which a change of a secret or setting is checked.
func SecretChecks() secrets.Checks {
	return secrets.Checks{
		Clusters: SecretUses, SettingLoss: kits.SettingLoss,
		Loss: func(state *raftstore.State, ref secrets.Ref, old, next secrets.Data) string {
			return cmp.Or(backups.SecretLoss(state, ref, old, next), kits.SecretLoss(state, ref, old, next))
		},
		Installation: func(state *raftstore.State, get settings.Lookup) []secrets.Use {
			return slices.Concat(
				kits.SettingUses(state, get),
				backups.SettingUses(state, get),
				teams.SettingUses(state, get),
				introspectionSecret(get),
				gitsync.SecretUses(state),
			)
		},
	}
}

// introspectionSecret returns the credentials with which a host checks the tokens of logins.
func introspectionSecret(get settings.Lookup) []secrets.Use {
	const setting = "oidc.introspection_secret_name"
	name := pamoauth.ConfigFrom(get).IntrospectionSecret
	if name == "" {
		return nil
	}
	return []secrets.Use{{
		Ref: secrets.Ref{Owner: model.Installation, Name: name}, Field: setting, User: "setting " + setting,
		Keys: []string{pamoauth.ClientIDKey, pamoauth.ClientSecretKey},
	}}
}

// rawSettings returns the settings that their packages decode themselves.
func rawSettings() []settings.Declaration {
	var all []settings.Declaration
	add := func(check func(name, value string) error, name, value, doc string) {
		all = append(all, settings.Raw{Name: name, Default: value, Doc: doc, Check: check})
	}
	add(raftstore.CheckSetting, raftstore.SettingServersTimeout, "5m", "Silence after which a Raft server is replaced")
	add(raftstore.CheckSetting, raftstore.SettingServersCount, "3",
		"Number of Raft servers: 3, 5 or 7. The default is 5 with five data centers")
	add(raftstore.CheckSetting, raftstore.SettingPortFirst, "5432", "Lowest port for clusters and poolers")
	add(raftstore.CheckSetting, raftstore.SettingPortLast, "5999",
		"Highest port for clusters and poolers. The default moves with postgres.port.first")

	add(names.CheckSetting, names.SettingZone, "db.internal", "DNS zone of the clusters; pgctl dsn uses it once set")
	add(names.CheckSetting, names.SettingPrimaryFormat, "{cluster}.{team}.{hostedzone}",
		"DNS name of a primary. It must contain {cluster} and end with .{hostedzone}, and may contain {namespace}")
	add(names.CheckSetting, names.SettingReplicaFormat, "",
		"DNS name of the standbys; by default that of the primary with {cluster}-repl")
	add(names.CheckSetting, names.SettingOldFormat, "", "Older name of master_dns_name_format")
	add(func(name, _ string) error {
		return model.Invalid(name, "this setting cannot be changed directly").
			WithHint("use pgctl dns enable-updates or pgctl dns disable-updates")
	}, names.SettingUpdates, "", "Server that receives DNS updates; set by pgctl dns enable-updates")

	add(func(_, value string) error { return patroni.CheckPortOffset(value) }, patroni.SettingPortOffset, "2576",
		"Added to the port of a cluster for Patroni's read-only API; 0 turns that off")
	checkExport := func(name, value string) error { return logs.CheckSetting(name, []byte(value)) }
	add(checkExport, logs.SettingSyslog, "", "tcp://, tls:// or udp:// URL that receives the logs, or off")
	add(checkExport, logs.SettingHTTP, "", "https:// or http:// URL that receives the logs, or off")
	return all
}
