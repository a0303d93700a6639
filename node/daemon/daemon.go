package daemon

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/user"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/net/netutil"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/gate"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// daemon holds the parts of a running daemon.
type daemon struct {
	version  string
	config   config.Daemon
	log      *slog.Logger
	identity *pki.Identity
	gossip   *gossip.Gossip
	store    *raftstore.Store
	node     *node.Node
	beats    *peer.Heartbeats
	peers    *peer.Client
	versions installed
	catalogs catalogs
	guarding *instance.Guard // nil: no guard is wanted
	gate     *gate.Gate
	troubles troubles
	relay    *relay
	anew     chan error                      // ends this run of the daemon, and begins the next
	opened   atomic.Pointer[raftstore.Store] // as soon as there is one: handshakes look into it
	shown    chan *x509.Certificate          // by hosts, and not known in the store
	held     heldKeys                        // of gossip and heartbeats; register's
	noPool   string                          // why a pool of disks cannot be used, as last said; register's
	postgres postgresKey
	before   lastServers // as they were when this host ran last
	began    time.Time
	current  atomic.Bool // the local state has had everything that was committed before the start
}

// workAs starts everything, works until ctx ends, the store fails or this daemon is to start anew, and stops everything.
// config.Cluster.Server says whether it is a server now; aside is its former part of the state, if it just was one.
func workAs(ctx context.Context, cfg config.Daemon, version, aside string) (err error) {
	d := &daemon{version: version, config: cfg, began: time.Now(), anew: make(chan error, 1), troubles: make(troubles, 32), log: newLogger(cfg.Log).With("host", cfg.Name)}
	d.relay = &relay{daemon: d, told: map[string]*heardOf{}}
	d.shown = make(chan *x509.Certificate, 64)
	if err := pki.FinishReplacing(cfg.TLS.Cert, cfg.TLS.Key); err != nil {
		return err
	}
	if d.identity, err = pki.Load(cfg.TLS.CA, cfg.TLS.Cert, cfg.TLS.Key, time.Now()); err != nil {
		return err
	}
	if !d.identity.Role.Host() || d.identity.Name != cfg.Name {
		return model.Invalid("tls.cert", "the certificate is of %s %q, not of host %q", d.identity.Role, d.identity.Name, cfg.Name)
	}
	d.identity.Revoked = d.revoked
	for _, folder := range []struct{ path, field string }{{cfg.DataDir, "data_dir"}, {cfg.SocketDir, "socket_dir"}} {
		if err := os.MkdirAll(folder.path, 0o755); err != nil {
			return model.Invalid(folder.field, "the folder cannot be used: %v", err).WithHint("name one that the daemon may make and write to")
		}
	}
	lock, err := raftstore.LockDir(cfg.DataDir) // before anything that others could notice
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	d.forgetKey()
	if err := giveToPostgres(cfg.SocketDir, cfg.PostgresUser); err != nil {
		return err
	}
	d.versions.globs = cfg.PostgresPaths
	d.versions.look(ctx)
	d.openGate()
	closers, err := d.open()
	defer func() {
		for _, c := range closers {
			err = errors.Join(err, c())
		}
	}()
	if err != nil {
		return err
	}
	return d.serve(ctx, aside)
}

// open starts the parts that others reach, and returns how to close what was started, last first.
func (d *daemon) open() (closers []func() error, err error) {
	later := func(c func() error) { closers = append([]func() error{c}, closers...) }
	if err := d.loadKeys(); err != nil {
		return closers, err
	}
	d.before = d.readServers()
	d.peers = peer.NewClient(d.identity.ClientConfig, pki.Explain)
	later(func() error { d.peers.Close(); return nil })
	d.gossip, err = gossip.Open(gossip.Config{
		Name: d.config.Name, Bind: d.config.Listen.Gossip, Keys: d.held.Keys, Join: slices.Concat(d.config.Cluster.Join, d.before.Gossip), Log: d.log, OnError: d.gossipFailed,
		Tags: gossip.Tags{
			DataCenter: d.config.DataCenter, API: d.config.Listen.API, Heartbeat: d.config.Listen.Heartbeat,
			Raft: d.config.Listen.Raft, Version: d.version, Server: d.config.Cluster.Server,
		},
	})
	if err != nil {
		return closers, err
	}
	later(d.gossip.Close)
	if err := d.openStore(); err != nil {
		return closers, err
	}
	later(d.store.Close)
	d.opened.Store(d.store)
	if d.guarding = instance.NewGuard(d.config); d.guarding != nil {
		later(d.guarding.Close)
	}
	d.node = d.newNode()
	d.beats, err = peer.Listen(peer.Config{
		Host: d.config.Name, Boot: clock.BootID(), Listen: d.config.Listen.Heartbeat, Keys: d.held.Keys, Log: d.log,
		OnHeartbeat: func(b peer.Heartbeat) []byte { return d.node.Heard(b.Host, b.Number, b.Payloads) },
		OnAnswer:    func(a peer.Answer) { d.node.Answered(a.Payload) },
	})
	if err != nil {
		return closers, err
	}
	later(d.beats.Close)
	return closers, nil
}

func (d *daemon) openStore() (err error) {
	if !d.config.Cluster.Server {
		d.store, err = raftstore.Follow(raftstore.FollowConfig{
			Name: d.config.Name, TLS: d.groupTLS(), Judge: d.judgePeer, Addresses: d.serverAddresses, Known: d.config.GenerationFile(), Log: d.log, Explain: d.connectionFailed,
		})
		return err
	}
	voters, err := d.config.Voters()
	if err != nil {
		return err
	}
	secret, err := d.config.ReadSecretKey()
	if err != nil {
		return err
	}
	var peers []raftstore.Peer
	for _, v := range voters {
		peers = append(peers, raftstore.Peer(v))
	}
	d.store, err = raftstore.Open(raftstore.Config{
		Dir: d.config.RaftDir(), Name: d.config.Name, Listen: d.config.Listen.Raft, Servers: peers, TLS: d.groupTLS(), Judge: d.judgePeer,
		Known: d.config.GenerationFile(), Around: d.serverAddresses, SecretKey: string(secret), Log: d.log, Explain: d.connectionFailed,
	})
	return err
}

// serve answers the API and works until the end.
func (d *daemon) serve(ctx context.Context, aside string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	handlers := http.NewServeMux()
	handlers.Handle(peer.Path, peer.Handler(d.methods(), d.hostOf))
	handlers.Handle("/", server.New(d.apiOptions()))
	var running sync.WaitGroup
	defer running.Wait()
	secure := &http.Server{
		Handler: verified(handlers), TLSConfig: d.identity.APIConfig(), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: time.Minute,
		ErrorLog: slog.NewLogLogger(d.log.Handler(), slog.LevelDebug), BaseContext: func(net.Listener) context.Context { return ctx },
	}
	if err := listenHTTP(ctx, &running, secure, d.config.Listen.API, cancel); err != nil {
		return err
	}
	if d.config.Listen.Discovery != "" {
		plain := &http.Server{
			Handler: server.Public(d.apiOptions()), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
			WriteTimeout: 100 * time.Second, IdleTimeout: time.Minute, // a request may wait for 60 s
			ErrorLog: secure.ErrorLog, BaseContext: secure.BaseContext,
		}
		if err := listenHTTP(ctx, &running, plain, d.config.Listen.Discovery, cancel); err != nil {
			cancel(err)
			return err
		}
	}
	janitor := &instance.Janitor{Deps: d.surroundings(), Store: d.store, CaughtUp: d.current.Load}
	running.Go(func() { d.catchUp(ctx); boundGarbage(ctx) })
	running.Go(func() { d.register(ctx) })
	running.Go(func() { d.versions.watch(ctx) })
	running.Go(func() { janitor.RemovePurged(ctx) })
	running.Go(func() { d.recordTroubles(ctx) })
	running.Go(func() { d.keepServers(ctx) })
	running.Go(func() { d.keepCertificate(ctx) })
	running.Go(func() { d.knowCertificates(ctx) })
	if d.config.Cluster.Server {
		running.Go(func() { d.turnKeys(ctx) })
	}
	running.Go(func() { janitor.StopUnassigned(ctx) })
	running.Go(func() { d.gate.Run(ctx) })
	running.Go(func() { d.tellAside(ctx, aside) })
	running.Go(func() { d.node.Run(ctx, d.beats) })
	d.log.Info("ready", "version", d.version, "api", d.config.Listen.API, "server", d.config.Cluster.Server)
	notify(d.log, systemd.SdNotifyReady)
	select {
	case <-ctx.Done():
	case err := <-d.store.Failed():
		if errors.Is(err, raftstore.ErrOtherGroup) {
			err = errOtherRole
		}
		cancel(fmt.Errorf("the store failed: %w", err))
	case err := <-d.store.Excluded():
		d.log.Warn("this daemon is a server no more", "why", err)
		cancel(err)
	case err := <-d.anew:
		cancel(err)
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// catchUp waits until the local state is no longer that of before the start.
func (d *daemon) catchUp(ctx context.Context) {
	for ctx.Err() == nil && !d.current.Load() {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		d.current.Store(d.store.Linearize(bounded) == nil)
		cancel()
		if !d.current.Load() && clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
}

// mostCallers connect at once; the daemon needs files of its own, or it would take its servers for gone.
const mostCallers = 16 << 10

// listenHTTP serves until ctx ends; then it lets requests finish for a moment.
func listenHTTP(ctx context.Context, running *sync.WaitGroup, s *http.Server, address string, failed context.CancelCauseFunc) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "cannot listen on %s: %v", address, err).
			WithHint("another daemon on this address, or an address that is not this host's?")
	}
	listener = netutil.LimitListener(listener, mostCallers)
	running.Go(func() {
		serve := func() error { return s.Serve(listener) }
		if s.TLSConfig != nil {
			serve = func() error { return s.ServeTLS(listener, "", "") }
		}
		if err := serve(); !errors.Is(err, http.ErrServerClosed) {
			failed(fmt.Errorf("serve %s: %w", address, err))
		}
	})
	running.Go(func() {
		<-ctx.Done()
		ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		if s.Shutdown(ending) != nil {
			_ = s.Close() // requests that do not end are cut
		}
	})
	return nil
}

// readGossipKey reads the key in base64, as the example configuration says.
func readGossipKey(path string) ([]byte, error) {
	const field = "cluster.gossip_key_file"
	text, err := config.ReadKeyFile(path, field)
	if err != nil {
		return nil, err
	}
	key, err := base64.StdEncoding.DecodeString(string(text))
	if err != nil || len(key) != gossip.KeySize {
		return nil, model.Invalid(field, "%s does not hold %d bytes in base64", path, gossip.KeySize).WithHint("openssl rand -base64 %d", gossip.KeySize)
	}
	return key, nil
}

func newLogger(c config.LogConfig) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(c.Level)) // was checked when the configuration was read
	options := &slog.HandlerOptions{Level: level}
	if c.Format == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, options))
	}
	return slog.New(slog.NewTextHandler(os.Stderr, options))
}

// newIncarnation draws the id of a life of a data directory.
func newIncarnation() model.Incarnation {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	raw := make([]byte, 8)
	_, _ = rand.Read(raw) // never fails: documented
	for i := range raw {
		raw[i] = letters[int(raw[i])%len(letters)]
	}
	return model.Incarnation(raw)
}

// giveToPostgres makes the sockets' folder writable for whoever runs Postgres.
func giveToPostgres(dir, name string) error {
	if os.Getuid() != 0 {
		return nil
	}
	owner, err := user.Lookup(name)
	if err != nil {
		return model.Invalid("postgres_user", "there is no OS user %q", name).WithHint("install PostgreSQL's package, or name another user")
	}
	var uid, gid int
	if _, err := fmt.Sscan(owner.Uid+" "+owner.Gid, &uid, &gid); err != nil {
		return err
	}
	if info, err := os.Stat(dir); err != nil || info.Mode()&0o002 != 0 { // as /tmp: everybody may write there
		return err
	}
	return os.Chown(dir, uid, gid)
}
