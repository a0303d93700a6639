// Package features lists the REST routes of all feature packages. The daemon serves this list, and openapi.yaml
// is generated from it.
package features

import (
	"crypto/x509"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node/discovery/dns"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/features/advice"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/features/changes"
	"github.com/pgctl/pgctl/node/features/configfile"
	"github.com/pgctl/pgctl/node/features/doctor"
	"github.com/pgctl/pgctl/node/features/drop"
	"github.com/pgctl/pgctl/node/features/gitsync"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/keys"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/features/logs"
	"github.com/pgctl/pgctl/node/features/metrics"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/features/people"
	"github.com/pgctl/pgctl/node/features/pgviews"
	"github.com/pgctl/pgctl/node/features/scrub"
	"github.com/pgctl/pgctl/node/features/slots"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/features/tokens"
	"github.com/pgctl/pgctl/node/features/ui"
	"github.com/pgctl/pgctl/node/features/upgrades"
	"github.com/pgctl/pgctl/node/features/webhooks"
	"github.com/pgctl/pgctl/node/features/whatif"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/pamoauth"
)

// Deps holds what the handlers of features need. None of it is used until a request is served.
type Deps struct {
	Host  string // name of this host
	Store server.Store
	Peers *peer.Client
	Logs  *logs.Reader

	Changes    *changes.Finder
	Sampler    *monitor.Sampler
	Metrics    metrics.Sources
	Drop       drop.Deps
	WhatIf     whatif.Deps
	Checker    *pamoauth.Checker
	GitSync    *gitsync.Syncer
	Kits       kits.Kits
	SecretKeys *identity.SecretKeys

	HostStatus func() map[string]ha.HostStatus // by host
	LiveStatus func(cluster string) []api.LiveStatus
}

// Routes returns the routes of all features.
func Routes(deps Deps) []server.Route {
	online := migrations.Handlers{Store: deps.Store, LiveStatus: deps.LiveStatus}
	return slices.Concat(
		tokens.Routes(deps.Store),
		keys.Deps{SecretKeys: deps.SecretKeys, HostStatus: deps.HostStatus}.Routes(),
		people.Logins{Store: deps.Store, Checker: deps.Checker}.Routes(),
		secrets.Routes(deps.Store, SecretChecks()),
		configfile.Routes(deps.Store, Settings(), SecretChecks()),
		operations.Routes(deps.Store, Operations()),
		backups.Routes(deps.Store, deps.LiveStatus),
		kits.ReservationRoutes(deps.Store),
		deps.Kits.Routes(),
		changes.Routes(deps.Changes),
		pgviews.Loads{
			Host: deps.Host, Store: deps.Store, Peers: deps.Peers, Sampler: deps.Sampler, LiveStatus: deps.LiveStatus,
		}.Routes(),
		advice.Routes(deps.Peers),
		scrub.Routes(deps.Store),
		slots.Routes(deps.Store),
		capacity.Routes(capacity.Deps{Store: deps.Store, HostStatus: deps.HostStatus, LiveStatus: deps.LiveStatus}),
		deps.WhatIf.Routes(),
		doctor.Routes(doctor.Deps{HostStatus: deps.HostStatus, LiveStatus: deps.LiveStatus, Servers: deps.WhatIf.Servers}),
		imports.Routes(deps.Store, deps.Peers),
		upgrades.Routes(deps.Store, online.Control),
		online.Routes(),
		dns.Routes(deps.Store),
		logs.Routes(deps.Logs),
		metrics.Routes(deps.Metrics),
		vip.Routes(deps.Store),
		teams.Routes(deps.Store),
		gitsync.Routes(deps.Store, deps.GitSync),
		webhooks.Routes(deps.Store),
		ui.Routes(),
		deps.forwarder().Routes(instanceRoutes(deps)),
	)
}

// instanceRoutes returns the routes that are served by the host of an instance.
func instanceRoutes(deps Deps) []forward.Route {
	return slices.Concat(
		pgviews.Routes(deps.Sampler),
		drop.Routes(deps.Drop),
	)
}

// RelayHandler serves the requests about local instances that other daemons relay to [forward.Path].
func RelayHandler(deps Deps, hostOf func(*x509.Certificate) string) http.Handler {
	return deps.forwarder().Handler(instanceRoutes(deps), hostOf)
}

func (d Deps) forwarder() forward.Forwarder {
	return forward.Forwarder{Host: d.Host, Store: d.Store, Peers: d.Peers}
}
