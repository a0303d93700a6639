package server

import (
	"context"
	"crypto/x509"
	"log/slog"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Options connects the API to the daemon. All fields except RateLimit, People and Forwarder are required.
type Options struct {
	Host   string // name of the local host
	Log    *slog.Logger
	Routes []Route

	Store    fsm.Store
	Started  time.Time   // when the daemon started
	CaughtUp func() bool // reports whether the local state includes everything committed before Started

	// RateLimit is the number of requests per second allowed to each caller, with bursts of twice as many.
	// Zero disables the limit.
	RateLimit int
	// IdentifyCertificate maps a verified client certificate to a caller, or returns false if it grants no
	// role.
	IdentifyCertificate func(*x509.Certificate) (model.Caller, bool)
	// HealthOf returns the health of the named clusters, for selectors.
	HealthOf func(ctx context.Context, state *fsm.State, clusters []string) map[string]api.Level
	// People authenticates the bearer tokens that pgctl did not issue.
	People People
	// Forwarder is set on an agent, and nil on a Raft server.
	Forwarder *Forwarder
}
