package daemon

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/connlimit"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/system/systemd"
)

const (
	// These limit each listener, so that clients cannot use up the daemon's file descriptors. Without any, it could not
	// observe its instances and would consider them down. Other daemons and admins are exempt.
	maxConnections   = 8 << 10
	maxOfClient      = 256  // by address, or by share once it has authenticated
	maxOfPlainClient = 1024 // without TLS, a connection takes less memory
	maxHeaderBytes   = 64 << 10
	shutdownTimeout  = time.Second
)

// httpServers returns the HTTPS server for the REST API and peer RPC and, if configured, the discovery server.
func (d *daemon) httpServers() []*http.Server {
	deps := d.backendDeps()
	options := backend.Options(deps)
	options.People = d.features.Hooks.People
	d.api = server.New(options)

	mux := http.NewServeMux()
	mux.Handle("/", d.api)
	mux.Handle(peer.Path, peer.Handler(d.peerMethods(), d.verifier.HostOf, d.store.IsServer))
	mux.Handle(forward.Path, backend.RelayHandler(deps))
	for pattern, page := range d.features.Pages {
		mux.Handle(pattern, page)
	}

	errorLog := slog.NewLogLogger(d.log.Handler(), slog.LevelDebug)
	servers := []*http.Server{{
		Addr:              d.config.Listen.API,
		Handler:           markVerified(mux, d.verifier.HostOf),
		ConnContext:       server.ConnContext,
		MaxHeaderBytes:    maxHeaderBytes,
		TLSConfig:         d.identity.APIConfig(),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		IdleTimeout:       time.Minute,
		ErrorLog:          errorLog,
	}}
	if d.config.Listen.Discovery != "" {
		servers = append(servers, &http.Server{
			Addr:              d.config.Listen.Discovery,
			Handler:           server.NewPublic(options),
			MaxHeaderBytes:    maxHeaderBytes,
			ReadHeaderTimeout: 5 * time.Second,
			ReadTimeout:       10 * time.Second,
			WriteTimeout:      100 * time.Second, // a blocking query may take 60 s
			IdleTimeout:       time.Minute,
			ErrorLog:          errorLog,
		})
	}
	return servers
}

// markVerified fills in VerifiedChains, which crypto/tls leaves empty because package pki does the verification. It is
// safe only on a listener that uses [pki.Identity.APIConfig]. It also exempts other daemons from the listener's limits.
func markVerified(next http.Handler, hostOf func(*x509.Certificate) string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			state := *r.TLS
			state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
			r.TLS = &state
			if hostOf(state.PeerCertificates[0]) != "" {
				server.ExemptConnection(r)
			}
		}
		next.ServeHTTP(w, r)
	})
}

// startHTTP listens on s.Addr and serves in goroutines of wg until ctx is canceled, after which pending requests get
// shutdownTimeout to finish. It calls fail if the server stops for another reason.
func startHTTP(ctx context.Context, wg *sync.WaitGroup, s *http.Server, fail func(error)) error {
	listener, err := net.Listen("tcp", s.Addr)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "cannot listen on %s: %w", s.Addr, err).
			WithHint("check that the address belongs to this host and is not in use by another daemon")
	}

	limits := &connlimit.Limits{Total: maxConnections, PerGroup: maxOfClient}
	if s.TLSConfig == nil {
		limits.PerGroup = maxOfPlainClient
	}
	listener = limits.Listener(listener)
	s.BaseContext = func(net.Listener) context.Context { return ctx }

	wg.Go(func() {
		var err error
		if s.TLSConfig != nil {
			err = s.ServeTLS(listener, "", "")
		} else {
			err = s.Serve(listener)
		}
		if !errors.Is(err, http.ErrServerClosed) {
			fail(fmt.Errorf("serve %s: %w", s.Addr, err))
		}
	})

	wg.Go(func() {
		<-ctx.Done()
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if s.Shutdown(shutdownCtx) != nil {
			_ = s.Close() // abort the remaining requests
		}
	})
	return nil
}

func (d *daemon) backendDeps() backend.Deps {
	return backend.Deps{
		Config:     d.config,
		Version:    d.version,
		Log:        d.log,
		Units:      systemd.IsService(),
		Store:      d.store,
		Started:    d.started,
		CaughtUp:   d.catchUp.isDone,
		Members:    d.store.Servers,
		Controller: backend.LeaderController{Store: d.store, Node: d.node, Servers: d.servers},
		Peers:      d.peers,
		Servers:    d.servers,
		Group:      d.group,
		Live:       d.live,
		Node:       d.node,
		Identity:   d.identity,
		Verifier:   d.verifier,
		Secrets:    d.secrets,
		Features:   d.features,
		Parameters: d.parameters,
	}
}
