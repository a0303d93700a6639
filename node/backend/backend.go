// Package backend implements the interfaces of the REST server on top of the Raft store and the failover controller.
// Each type holds only the dependencies of the interface that it implements; the contracts of the methods are
// documented in package server.
//
// New API resources do not belong here. They have a package of their own that returns its routes.
package backend

import (
	"context"
	"log/slog"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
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

	Node       *node.Node
	Peers      *peer.Client
	Servers    *membership.Client
	Group      *membership.Group
	Identity   *pki.Identity
	Verifier   *identity.Verifier
	Secrets    *identity.Secrets
	Settings   settings.Registry
	SecretUses secrets.Uses
	Live       *Live
	Parameters *ParameterValidator
}

// Options returns the options for a REST server backed by d.
func Options(d Deps) server.Options {
	var forwarder *server.Forwarder
	if !d.Config.Cluster.Server {
		forwarder = &server.Forwarder{Server: d.Servers.Reachable, Transport: d.Peers.Transport()}
	}
	return server.Options{
		Host:                d.Config.Name,
		Version:             d.Version,
		Log:                 d.Log,
		RateLimit:           d.Config.RequestLimit,
		IdentifyCertificate: d.Verifier.Caller,
		Forwarder:           forwarder,

		State:    &stateReader{store: d.Store, started: d.Started, caughtUp: d.CaughtUp},
		Live:     d.Live,
		Hosts:    &hosts{config: d.Config, store: d.Store, secrets: d.Secrets},
		Clusters: &clusters{store: d.Store, secrets: d.Secrets, units: d.Units, live: d.Live},
		Settings: &settingWriter{store: d.Store, declared: d.Settings},
		Audit:    &auditLog{store: d.Store},
		Manifests: &manifests{
			store: d.Store, parameters: d.Parameters, passwords: d.Secrets, secretUses: d.SecretUses, live: d.Live,
		},
		Operator:  &operator{store: d.Store, node: d.Node, servers: d.Servers},
		Passwords: &passwords{store: d.Store, secrets: d.Secrets},
		CA:        &certificates{store: d.Store, identity: d.Identity, secrets: d.Secrets},
		Snapshots: &snapshots{store: d.Store},
		Servers:   &servers{store: d.Store, peers: d.Peers, group: d.Group, live: d.Live, log: d.Log},
	}
}

const (
	methodIndex      = "index"
	methodInitDB     = "initdb-options"
	methodPreview    = "preview-parameters"
	methodLive       = "live"
	methodParameters = "parameters"
)

// Methods returns the peer RPCs that the backends of other daemons call.
func Methods(d Deps) map[string]peer.Method {
	return map[string]peer.Method{
		methodLive:       peer.Handle(d.Live.serve),
		methodParameters: peer.Handle(d.Parameters.serve),
		methodPreview:    peer.Handle(d.Parameters.servePreview),
		methodInitDB:     peer.Handle(d.Parameters.serveInitDB),
		methodIndex: peer.Handle(func(context.Context, string, struct{}) (uint64, error) {
			return d.Store.State().Index(), nil
		}),
	}
}

// notServerError is the response of an agent to a request that needs data held only by servers.
func notServerError() error {
	return model.Errorf(model.CodeUnavailable, "this daemon is an agent, but the request requires a server").
		WithHint("connect to one of the hosts listed by pgctl servers")
}
