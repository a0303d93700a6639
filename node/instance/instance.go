package instance

import (
	"context"
	"log/slog"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/reserve"
)

// Deps holds the host settings and daemon services that instances use.
type Deps struct {
	Host       string // name of this host
	Address    string // address that PostgreSQL listens on
	Disks      Disks
	SocketDir  string               // directory of PostgreSQL's Unix-domain sockets
	OSUser     string               // operating system user of the clusters that have none of their own
	DaemonUser string               // operating system user that runs the daemon
	Clock      func() time.Duration // time since boot (CLOCK_BOOTTIME)
	// Passwords returns a cluster's passwords by role, including the replication role. The caller may modify the map.
	Passwords func(ctx context.Context, cluster string) (map[string]string, error)
	// TLS returns an incarnation's certificate, its private key and the CA certificates, PEM-encoded.
	TLS func(model.Incarnation) (cert, key, ca []byte, err error)
	// ClientCA returns the CAs of client certificates and their revocation lists. It may be nil.
	ClientCA func(model.Incarnation) []byte
	// PrepareTLS is called before a start, so that even the first serves the cluster's own certificate. It may be nil.
	PrepareTLS func(context.Context, model.Instance)
	// ConfirmEpoch returns nil only if a linearizable read shows that incarnation is still the primary in epoch.
	ConfirmEpoch func(ctx context.Context, cluster string, incarnation model.Incarnation, epoch model.Epoch) error
	// LiveStatus returns the latest heartbeat data of a cluster's instances.
	LiveStatus func(cluster string) []api.LiveStatus
	// RecordEvent adds an event to the event log. It must be safe for concurrent use.
	RecordEvent func(model.Event)
	// Apply commits a command to the store.
	Apply func(context.Context, fsm.Command) error
	// Changed returns the index of the last change to a cluster or its passwords in the local replica of the store.
	Changed func(cluster string) uint64
	// InputsChanged is like Changed, but also covers whatever else in the store may affect the cluster's instances, such
	// as settings and hosts. It ignores the failovers, instances and events of unrelated clusters.
	InputsChanged func(cluster string) uint64
	// Leadership returns a cluster's leader lock record from the local replica of the store.
	Leadership func(cluster string) (model.Leadership, bool)
	Guard      *Guard // nil if the guard is disabled
	Units      bool   // start PostgreSQL in transient systemd units
	Gate       portGate
	Budget     *budget.Budget                 // may be nil
	DiskProbes *control.DiskProbes            // may be nil
	Reserves   *reserve.Disks                 // may be nil
	Versions   func() []model.PostgresVersion // PostgreSQL versions installed on this host
	// Stands is fsm.State.Stands of the latest state. If it is nil, the store has lost no changes.
	Stands func(model.Request) bool
	// AllHaveLZ4 is fsm.State.AllHaveLZ4. If it is nil, WAL is not compressed by default.
	AllHaveLZ4 func(major int) bool
	Hooks      Hooks
	// Background lists the reconcilers that features add to every instance.
	Background []BackgroundReconciler
	Log        *slog.Logger
}

// manager implements node.InstanceManager for one incarnation by delegating to its components.
type manager struct {
	pg         *control.Instance
	cluster    *clusterCache
	state      *stateStore
	gate       *clientGate
	config     *configurator
	observer   *observer
	prober     *prober
	executor   *executor
	space      *spaceKeeper
	roles      *rolesVersion
	ordered    Reconciler
	background *backgroundRunner
}

// Open returns the manager of the incarnation that i assigns to this host. It stops other incarnations of the same
// instance and renames their directories, keeping the data.
//
// It fails with model.CodeUnavailable if the PostgreSQL version or the disk is missing, and with model.CodeRefused if
// a state file is unreadable or another incarnation may hold data that the store does not know of.
func Open(deps Deps, i model.Instance, cluster model.Cluster) (node.InstanceManager, error) {
	c, err := openComponents(deps, i, cluster)
	if err != nil {
		return nil, err
	}
	return newManager(deps, c), nil
}

// Observe returns the current state of the instance. It is cheap enough for frequent polling.
func (m *manager) Observe(ctx context.Context) node.Observation {
	return m.observer.observe(ctx, never)
}

// ObserveIdle is like Observe, but runs no SQL while the operating system shows no activity of PostgreSQL.
func (m *manager) ObserveIdle(ctx context.Context) node.Observation {
	return m.observer.observe(ctx, whileIdle)
}

// ObserveWaiting is like ObserveIdle, but for no longer than waitLimit.
func (m *manager) ObserveWaiting(ctx context.Context) node.Observation {
	return m.observer.observe(ctx, whileWaiting)
}

// ShowsSign reports whether the operating system shows a change that must be noticed at once.
func (m *manager) ShowsSign(wal bool) bool { return m.observer.activity.showsSign(wal) }

// Do executes one step. Every step is safe to repeat after a crash at any point.
func (m *manager) Do(ctx context.Context, task node.Task) error {
	m.cluster.update(task)
	m.space.notice(task)
	m.observer.collations.interrupt()
	return m.executor.execute(ctx, task)
}

// Reconcile starts the background reconcilers that are due and runs the ordered ones. Calls must not overlap.
func (m *manager) Reconcile(ctx context.Context, task node.Task) error {
	m.cluster.update(task)
	m.space.notice(task)
	if task.View.Postgres.NeedsWAL { // PostgreSQL does not accept connections yet
		return nil
	}
	m.roles.expire()
	m.background.startDue(task)
	return m.ordered.Reconcile(ctx, task)
}

// CheckHealth returns nil if PostgreSQL and its disk respond.
func (m *manager) CheckHealth(ctx context.Context, thorough bool) error {
	return m.prober.checkLiveness(ctx, thorough)
}

// ProbePrimary checks the primary at host and port from this standby's point of view.
func (m *manager) ProbePrimary(ctx context.Context, host string, port int) ha.Probe {
	return m.prober.probePrimary(ctx, host, port)
}

// FetchFrom implements node.Prober.
func (m *manager) FetchFrom(ctx context.Context, host string, port int) error {
	return control.Fetch(ctx, m.pg.Upstream(host, port, "pgctl-probe"), node.TransferSize)
}

// ConfirmReadiness implements node.Prober.
func (m *manager) ConfirmReadiness(ctx context.Context) (model.Readiness, error) {
	return m.observer.readiness.confirm(ctx)
}

// RecordFailsafePrimary durably records which primary includes this instance in its failsafe checks.
func (m *manager) RecordFailsafePrimary(_ context.Context, primary model.Incarnation) error {
	return m.state.updateLocal(func(l *ha.Local) { l.FailsafePrimary = primary })
}

// ApplyFence writes the configuration, and terminates the sessions that the fence of a migration excludes.
func (m *manager) ApplyFence(ctx context.Context) error {
	if err := m.config.update(ctx, nil); err != nil {
		return err
	}
	return m.pg.EnforceFence(ctx, m.config.hooks.Migration(m.config.self).Fence)
}

// Kill ends PostgreSQL without writing to its disk. It also blocks the port, on which a postmaster that waits for the
// disk keeps listening.
func (m *manager) Kill(ctx context.Context) {
	kill(ctx, m.pg.PGData(), m.prober.log)
	m.gate.block()
}

// AwaitExit waits for the postmaster to exit. It returns false if it cannot wait or ctx is done.
func (m *manager) AwaitExit(ctx context.Context) bool { return m.pg.AwaitExit(ctx) }

// Close stops background work and closes the agent's connections. PostgreSQL keeps running.
func (m *manager) Close() error {
	m.gate.release(m.cluster.get().Status.Port)
	m.observer.dirSync.stop()
	m.observer.admission.stop()
	m.observer.headroom.stop()
	m.observer.crashes.events.Wait()
	m.background.stop()
	m.space.stop()
	return m.pg.Close()
}
