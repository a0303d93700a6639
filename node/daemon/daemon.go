// Package daemon assembles and runs the pgctl daemon. It opens the store and the network listeners, connects the
// components to each other, and shuts them down in order. The services and peer RPCs of the core are listed in
// services.go. Everything else comes from package features.
//
// A daemon is either a Raft server or an agent. To change roles it stops all components and starts again within the
// same process. PostgreSQL keeps running, as it does across any daemon restart.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/system/gate"
)

// errRestart ends a run of the daemon that is to be followed by another: the host is becoming a server, is recovering
// the Raft group, has found that the group was replaced or went back in time, or has lost or gained its admission.
var errRestart = errors.New("daemon restart requested")

// Run runs the daemon until ctx is canceled, in which case it returns nil, or until a fatal error occurs.
func Run(ctx context.Context, cfg config.Daemon, version string) error {
	host.ResetUmask()
	if err := clearPostgresEnvironment(); err != nil {
		return err
	}

	log := newLogger(cfg.Log)
	retiredRaftDir := ""
	disk := newStartupTest(cfg, log)
	for ctx.Err() == nil {
		// The role is recorded in the data directory, so its file system must be mounted first.
		err := awaitDisk(ctx, cfg, disk, log)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		instance.NewDisks(cfg).MakeRoomForDaemon()
		d := &daemon{
			config:         cfg,
			version:        version,
			log:            log.With("host", cfg.Name),
			started:        time.Now(),
			retiredRaftDir: retiredRaftDir,
			diskProbes:     &control.DiskProbes{Clock: clock.SinceBoot},
			restart:        make(chan struct{}, 1),
		}
		d.config.Cluster.Server = membership.IsServer(cfg)
		switch err := d.run(ctx); {
		case errors.Is(err, raftstore.ErrExcluded):
			retiredRaftDir, err = raftstore.Leave(cfg.RaftDir())
			if err != nil {
				return model.Errorf(model.CodeUnavailable, "cannot move the obsolete Raft directory aside: %w", err)
			}
		case errors.Is(err, errRestart):
			retiredRaftDir = ""
		case errors.Is(err, errDiskFailed), err != nil && disk.fault(ctx).State != "":
			log.Error("the daemon has stopped because of its disk", "error", err)
		default:
			return err
		}
	}
	return nil
}

// daemon holds the components of one run in one role.
type daemon struct {
	config         config.Daemon // Cluster.Server is the current role, not the configured one
	version        string
	log            *slog.Logger
	started        time.Time
	retiredRaftDir string // where the Raft directory was moved, if the previous run ended by leaving the group
	restart        chan struct{}
	closers        []func() error // called in reverse order

	// Network and replicated state.
	peers      *peer.Client
	gossip     *gossip.Gossip
	heartbeats *peer.Heartbeats
	peerErrors *peerErrors
	locator    *membership.Locator
	servers    *membership.Client
	group      *membership.Group
	store      *raftstore.Store
	catchUp    *catchUp
	events     eventRecorder

	controllers *service.Runtime
	instances   instance.Deps // without the hooks of features

	// Credentials.
	identity   *pki.Identity
	verifier   *identity.Verifier
	secrets    *identity.Secrets
	keyring    *identity.Keyring
	hostKeys   *identity.HostKeys
	secretKeys *identity.SecretKeys

	namedSecrets *secrets.Reader
	instanceTLS  *identity.InstanceTLS

	// PostgreSQL instances and failover.
	versions *inventory
	gate     *gate.Gate      // nil unless the daemon runs as a system service
	guard    *instance.Guard // nil if the guard is disabled
	node     *node.Node
	budget   *budget.Budget
	live     *backend.Live
	opener   *instanceOpener
	janitor  *instance.Janitor
	sampler  *monitor.Sampler

	diskProbes *control.DiskProbes

	parameters *backend.ParameterValidator
	features   feature.Feature // all of them, joined
	api        http.Handler    // the REST API; set before anything is served or started
}

func (d *daemon) run(ctx context.Context) (err error) {
	defer func() {
		for _, closer := range slices.Backward(d.closers) {
			err = errors.Join(err, closer())
		}
	}()

	d.identity, err = identity.Load(d.config)
	if err != nil {
		return err
	}
	if err := d.prepareHost(ctx); err != nil {
		return err
	}

	keys, err := identity.LoadKeys(d.config)
	if err != nil {
		return err
	}
	d.hostKeys, err = identity.LoadHostKeys(d.config, d.log)
	if err != nil {
		return err
	}
	if err := d.awaitAdmission(ctx, keys); err != nil || ctx.Err() != nil {
		return err
	}

	if err := d.open(keys); err != nil {
		return err
	}
	return d.serve(ctx)
}

func (d *daemon) onClose(closer func() error) { d.closers = append(d.closers, closer) }

func (d *daemon) requestRestart() {
	select {
	case d.restart <- struct{}{}:
	default: // already requested
	}
}

// serve runs the HTTP servers and the services until the daemon has to stop or restart, and waits for them to end.
func (d *daemon) serve(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	for _, s := range d.httpServers() {
		if err := startHTTP(ctx, &wg, s, cancel); err != nil {
			return err
		}
	}

	services := slices.Concat(d.diskServices(), d.services(), d.featureServices())
	wg.Go(func() { cancel(service.Run(ctx, d.log, services...)) })
	d.log.Info("ready", "version", d.version, "api", d.config.Listen.API, "server", d.config.Cluster.Server)
	notifySystemd(d.log, systemd.SdNotifyReady)

	select {
	case <-ctx.Done():
	case err := <-d.store.Failed():
		if errors.Is(err, raftstore.ErrGroupReplaced) || errors.Is(err, raftstore.ErrReverted) {
			err = errRestart
		}
		cancel(fmt.Errorf("the store failed: %w", err))
	case err := <-d.store.Excluded():
		d.log.Warn("no longer a member of the Raft group; restarting as an agent", "reason", err)
		cancel(err)
	case <-d.heartbeats.Superseded():
		cancel(errRestart) // first, or an agent would start its instance again
		d.standDown(context.WithoutCancel(ctx))
	case <-d.heartbeats.Resumed():
		cancel(errRestart)
		d.killResumed(context.WithoutCancel(ctx), &wg)
	case <-d.restart:
		cancel(errRestart)
	}
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func newLogger(cfg config.Log) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(cfg.Level)) // validated by config.Load
	options := &slog.HandlerOptions{Level: level}
	if cfg.Format == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, options))
	}
	return slog.New(slog.NewTextHandler(os.Stderr, options))
}
