// Package features is the list of pgctl's features. The daemon runs it, package apitest serves it, and openapi.yaml
// and the reference of the settings are generated from it.
package features

import (
	"net/http"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/discovery/dns"
	"github.com/pgctl/pgctl/node/discovery/patroni"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/adoption"
	"github.com/pgctl/pgctl/node/features/advice"
	"github.com/pgctl/pgctl/node/features/applications"
	"github.com/pgctl/pgctl/node/features/archivecommand"
	"github.com/pgctl/pgctl/node/features/autovacuum"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/features/changes"
	"github.com/pgctl/pgctl/node/features/classes"
	"github.com/pgctl/pgctl/node/features/clients"
	"github.com/pgctl/pgctl/node/features/clones"
	"github.com/pgctl/pgctl/node/features/defaults"
	"github.com/pgctl/pgctl/node/features/disks"
	"github.com/pgctl/pgctl/node/features/doctor"
	"github.com/pgctl/pgctl/node/features/drop"
	"github.com/pgctl/pgctl/node/features/expiry"
	"github.com/pgctl/pgctl/node/features/gitsync"
	"github.com/pgctl/pgctl/node/features/headroom"
	"github.com/pgctl/pgctl/node/features/healing"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/incidents"
	"github.com/pgctl/pgctl/node/features/keys"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/features/leftovers"
	"github.com/pgctl/pgctl/node/features/logins"
	"github.com/pgctl/pgctl/node/features/logs"
	"github.com/pgctl/pgctl/node/features/metrics"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/features/oidc"
	"github.com/pgctl/pgctl/node/features/operatorconfig"
	"github.com/pgctl/pgctl/node/features/passwords"
	"github.com/pgctl/pgctl/node/features/pgviews"
	"github.com/pgctl/pgctl/node/features/poolers"
	"github.com/pgctl/pgctl/node/features/ports"
	"github.com/pgctl/pgctl/node/features/pprof"
	"github.com/pgctl/pgctl/node/features/prewarm"
	"github.com/pgctl/pgctl/node/features/problems"
	"github.com/pgctl/pgctl/node/features/refresh"
	"github.com/pgctl/pgctl/node/features/releases"
	"github.com/pgctl/pgctl/node/features/repositories"
	"github.com/pgctl/pgctl/node/features/scrub"
	"github.com/pgctl/pgctl/node/features/slots"
	"github.com/pgctl/pgctl/node/features/storereverts"
	"github.com/pgctl/pgctl/node/features/subscriptions"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/features/timelines"
	"github.com/pgctl/pgctl/node/features/tokens"
	"github.com/pgctl/pgctl/node/features/ui"
	"github.com/pgctl/pgctl/node/features/unlogged"
	"github.com/pgctl/pgctl/node/features/upgrades"
	"github.com/pgctl/pgctl/node/features/volumes"
	"github.com/pgctl/pgctl/node/features/waves"
	"github.com/pgctl/pgctl/node/features/webhooks"
	"github.com/pgctl/pgctl/node/features/whatif"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// Daemon holds the parts of a daemon that only one or two features may use. [All] hands each of them its own.
type Daemon struct {
	Version      string // of pgctl
	Installation string // a name that no other installation has
	Offline      bool   // plans contact nothing outside the installation

	Raft        *raftstore.Store // Env.Store, with the members and keys of the group
	API         http.Handler     // the REST API, with the routes of all features
	Identity    *pki.Identity
	SecretKeys  *identity.SecretKeys
	Controllers *service.Runtime
	Parameters  *backend.ParameterValidator
	Janitor     *instance.Janitor

	FailoverView     func(cluster string) (ha.View, bool) // see node.Node.CurrentView
	PgBouncerVersion func() string
	GossipKeys       func() (current, retired [][]byte)        // see identity.Keyring.Installed
	InstanceExpiries func(model.Incarnation) model.TLSExpiries // see identity.InstanceTLS.Expiries
}

// All returns all features, joined.
func All(env feature.Env, d Daemon) feature.Feature {
	var all feature.Feature

	// What several features share.
	env.Handover = handover.NewExchange(env.Config.Name, env.Store, env.Peers)
	reporter := backend.Reporter{
		Host: env.Config.Name, Store: d.Raft, Members: d.Raft.Servers, Peers: env.Peers, Node: env.Node,
		HostStatus: env.HostStatus, LiveStatus: env.LiveStatus, Features: &all,
	}
	classChanges := classes.NewService(env, d.API)
	seriesSizes := &backups.Sizes{}
	storage := volumes.NewManager(env)
	recounts := autovacuum.NewManager(env)
	knownClients := clients.NewRegistry(env)
	pools := poolers.NewManager(env, d.Raft.IsServer, d.PgBouncerVersion, knownClients.NotePools)
	logReader := logs.NewReader(env)
	finder := changes.NewFinder(env, logReader)
	markers := backups.NewMarkers(env)
	snapshots := &kits.Snapshotter{
		Store: d.Raft, Installation: d.Installation, Markers: markers, RecordEvent: env.RecordEvent,
	}
	predictor := whatif.Deps{HostStatus: env.HostStatus, View: d.FailoverView, Store: d.Raft, Peers: env.Peers}
	measured := metrics.Components{
		Version:          d.Version,
		Identity:         d.Identity,
		Scrapes:          &metrics.Scrapes{},
		RaftLeader:       d.Raft.Leader,
		Controllers:      d.Controllers.Stats,
		Statuses:         reporter.Statuses,
		Installation:     reporter.InstallationStatus,
		Recount:          recounts.Progress,
		Risks:            predictor.Risks,
		SnapshotFailures: snapshots.Failures,
		Volumes:          storage.Usage,
		MissingClients:   knownClients.Missing,
		Poolers:          pools.Poolers,
	}

	all = feature.Join(
		repositories.New(env, markers), // its problem is the cause of those of backups

		// These take part in plans, in this order.
		adoption.New(env, d.API, reporter.ClusterStatus, leftovers.Describe(env)),
		classes.New(classChanges), // its values precede the defaults
		defaults.New(),
		teams.New(env, seriesSizes), // refuses what a team may not name, before another planner looks at it
		ports.New(env),
		archivecommand.New(),
		logins.New(env),
		imports.New(env),
		migrations.New(env, imports.SourceLogin(env)),
		subscriptions.New(env),
		upgrades.New(env, func() []health.Rules { return all.Health }),
		backups.New(env, d.Offline, finder.Drops, seriesSizes, markers), // reviews what upgrades has corrected
		clones.New(env, storage.PoolSpace),                              // needs the origin that backups has found
		refresh.New(env, d.API),
		applications.New(env, knownClients),
		clients.New(knownClients),

		advice.New(env, storage.Usage),
		autovacuum.New(recounts),
		capacity.New(env, storage.PoolSpace, knownClients.WarnOfNewHost),
		changes.New(finder),
		disks.New(env, logReader),
		dns.New(env),
		doctor.New(env, reporter.ReportOn, d.Raft.Servers, measured.Scrapes.Recent),
		drop.New(env),
		expiry.New(env, d.Identity, d.InstanceExpiries),
		gitsync.New(env, d.API, d.Parameters.Prepare),
		headroom.New(env),
		healing.New(env, reporter.RebalanceInput),
		incidents.New(env, reporter),
		keys.New(env, d.SecretKeys),
		kits.New(env, snapshots),
		leftovers.New(env, d.Janitor),
		logs.New(env, logReader),
		metrics.New(env, measured, d.API),
		passwords.New(env, knownClients),
		patroni.New(env),
		oidc.New(env),
		pgviews.New(env),
		poolers.New(pools, d.Controllers),
		prewarm.New(env),
		pprof.New(env),
		problems.New(env, reporter),
		releases.New(env),
		scrub.New(env),
		slots.New(env),
		storereverts.New(env),
		timelines.New(env),
		tokens.New(env),
		ui.New(),
		unlogged.New(env),
		vip.New(env, d.GossipKeys),
		volumes.New(storage),
		waves.New(env, d.API, reporter.ClusterStatus, map[model.FleetWork]waves.Change{
			model.FleetClass: classChanges.Change(), model.FleetCommit: gitsync.Change(),
		}),
		webhooks.New(env),
		whatif.New(predictor),
		builtIn(env),
	)

	// These serve what the others have declared.
	return feature.Join(all, secretsOf(env, all), operationsOf(env, all), operatorconfig.New(env, all))
}

// Declared returns all features without a daemon. Their routes, settings and kinds of operations can be read, but no
// handler, controller or hook may run.
func Declared() feature.Feature { return All(feature.Env{}, Daemon{}) }
