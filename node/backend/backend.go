// Package backend implements the core routes of the REST API, on the Raft store and the failover controller.
//
// New API resources do not belong here. They are features, which this package knows only as a [feature.Feature].
package backend

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// Deps are the parts of a daemon that the API uses. All fields are required.
type Deps struct {
	Config  config.Daemon
	Version string // pgctl version
	Log     *slog.Logger
	Units   bool // instances run in systemd units, so clusters can be isolated from each other

	Store    *raftstore.Store
	Started  time.Time   // when the daemon started
	CaughtUp func() bool // reports whether the local state includes everything committed before Started
	// Members returns those of the Raft group; see raftstore.Store.Servers.
	Members func() ([]raftstore.ServerInfo, error)

	Controller Controller
	Peers      *peer.Client
	Servers    *membership.Client
	Group      *membership.Group
	Identity   *pki.Identity
	Verifier   *identity.Verifier
	Secrets    *identity.Secrets
	Features   feature.Feature // all of them, joined
	Live       Heartbeats
	Parameters *ParameterValidator
	Node       *node.Node // may be nil
}

// Routes returns the core routes and those of d.Features. It uses nothing else in d until a request is served.
func Routes(d Deps) []server.Route {
	ofInstances := d.instanceForwarder().Routes(d.Features.InstanceRoutes)
	return slices.Concat(coreRoutes(d), levelRoutes(d), d.Features.Routes, ofInstances)
}

// RelayHandler serves the requests about local instances that other daemons relay to [forward.Path].
func RelayHandler(d Deps) http.Handler {
	return d.instanceForwarder().Handler(d.Features.InstanceRoutes, d.Verifier.HostOf)
}

func (d Deps) instanceForwarder() forward.Forwarder {
	return forward.Forwarder{Host: d.Config.Name, Store: d.Store, Peers: d.Peers}
}

// Options returns the options for a REST server that has all routes.
func Options(d Deps) server.Options {
	var forwarder *server.Forwarder
	if !d.Config.Cluster.Server {
		forwarder = &server.Forwarder{Server: d.Servers.Reachable, Transport: d.Peers.Transport()}
	}

	return server.Options{
		Host:                d.Config.Name,
		Log:                 d.Log,
		Routes:              Routes(d),
		Store:               d.Store,
		Started:             d.Started,
		CaughtUp:            d.CaughtUp,
		RateLimit:           d.Config.RequestLimit,
		IdentifyCertificate: d.Verifier.Caller,
		HealthOf:            d.reporter().healthOf,
		Forwarder:           forwarder,
	}
}

const (
	methodIndex      = "index"
	methodInitDB     = "initdb-options"
	methodPreview    = "preview-parameters"
	methodLive       = "live"
	methodParameters = "parameters"
	methodStatus     = "status"
)

// Methods returns the peer RPCs that the backends of other daemons call.
func Methods(d Deps, live *Live) map[string]peer.Method {
	parameters := d.Parameters
	return map[string]peer.Method{
		methodStatus:     peer.Handle(peer.AnyHost, d.reporter().serve),
		methodLive:       peer.Handle(peer.AnyHost, live.serve),
		methodParameters: peer.Handle(peer.ServersOnly, parameters.serve),
		methodPreview:    peer.Handle(peer.ServersOnly, parameters.servePreview),
		methodInitDB:     peer.Handle(peer.ServersOnly, parameters.serveInitDB),
		methodIndex: peer.Handle(peer.AnyHost, func(context.Context, string, struct{}) (uint64, error) {
			return live.Store.State().Index(), nil
		}),
	}
}

// notServerError is the response of an agent to a request that needs data held only by servers.
func notServerError() error {
	return model.Errorf(model.CodeUnavailable, "this daemon is an agent, but the request requires a server").
		WithHint("connect to one of the hosts listed by pgctl system raft list")
}
