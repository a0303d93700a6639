// Package poolers runs this host's PgBouncer processes and keeps each pointed at the right PostgreSQL instance.
//
// Poolers run beside the first instances of a cluster (model.Pooler.Neighbors). Each follows the Leadership record by
// itself, so a failover never waits for one. For planned operations the Raft leader pauses them first; see
// node.PoolerPause. The processes outlive the daemon.
package poolers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/provision/pooler"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// catchUpTimeout is how long a starting daemon without a Raft quorum leaves its poolers paused.
	catchUpTimeout = 10 * time.Second
	// sweepInterval is the time between attempts to stop a pooler that is no longer wanted.
	sweepInterval = time.Minute
)

// Manager runs the poolers of one host. All exported fields are required.
type Manager struct {
	Name      string // of this host
	Address   string // of this host
	Processes pooler.Host
	Store     *raftstore.Store
	CaughtUp  <-chan struct{} // closed once Store has everything committed before the daemon started
	// LiveStatus returns the reported status of a cluster's instances, or nil if it is unknown.
	LiveStatus  func(cluster string) []api.LiveStatus
	Passwords   func(ctx context.Context, cluster string) (map[string]string, error)
	TLS         func(model.Incarnation) (cert, key, ca []byte, err error)
	Version     func() string        // of PgBouncer
	Clock       func() time.Duration // time since boot
	RecordEvent func(model.Event)
	Log         *slog.Logger

	mu      sync.Mutex
	workers map[identity]*worker

	// outcomes holds the result of the last attempt, "" for success, by identity for poolers and by incarnation for the
	// primary's lookup function.
	outcomes sync.Map
}

// identity names a pooler on this host.
type identity struct {
	cluster string
	service model.Service
	port    int
	user    model.OSUser
}

// Run starts, steers and stops the poolers until ctx is canceled. It leaves them running when it returns.
func (m *Manager) Run(ctx context.Context) {
	if !m.awaitState(ctx) {
		return
	}
	defer m.setWorkers(ctx, nil)
	for ctx.Err() == nil {
		state := m.Store.State()
		wanted := m.wanted(state)
		m.setWorkers(ctx, wanted)
		for _, port := range m.Processes.Ports() {
			if slices.ContainsFunc(wanted, func(id identity) bool { return id.port == port }) {
				continue
			}
			if err := (pooler.Process{Host: m.Processes, Port: port}).Remove(ctx); err != nil {
				m.Log.Warn("failed to stop a pooler that is no longer needed; will retry", "port", port, "error", err)
			}
		}
		waitCtx, cancel := context.WithTimeout(ctx, sweepInterval)
		_, _ = m.Store.Wait(waitCtx, state.Index(), raftstore.HostTopic(m.Name)) // a timeout starts the next sweep
		cancel()
	}
}

// awaitState waits until the store can be acted on. If that takes long, it ends the pauses that the previous daemon
// left: no switchover can be in progress without a Raft quorum.
func (m *Manager) awaitState(ctx context.Context) bool {
	for timeout := time.After(catchUpTimeout); ; {
		select {
		case <-m.CaughtUp:
			return true
		case <-ctx.Done():
			return false
		case <-timeout:
		}
		for _, port := range m.Processes.Ports() {
			if err := (pooler.Process{Host: m.Processes, Port: port}).Resume(ctx); err != nil {
				m.Log.Warn("failed to resume a pooler", "port", port, "error", err)
			}
		}
	}
}

// wanted returns the poolers that should run on this host.
func (m *Manager) wanted(state *raftstore.State) (all []identity) {
	for i := range state.InstancesOf(m.Name) {
		all = append(all, beside(state, i)...)
	}
	return all
}

// beside returns the poolers that should run on the host of i.
func beside(state *raftstore.State, i model.Instance) (all []identity) {
	c, _ := state.Cluster(i.Cluster)
	if !c.Spec.Pooler.Enabled() ||
		!slices.Contains(c.Spec.Pooler.Neighbors(slices.Collect(state.Instances(c.Name))), i) {
		return nil
	}
	for _, service := range []model.Service{model.ServicePooler, model.ServiceReplicaPooler} {
		if port := c.PortOf(service); port != 0 {
			all = append(all, identity{c.Name, service, port, c.OSUser})
		}
	}
	return all
}

// Problem returns why this host cannot do its part in a cluster's connection pooling, or "" if it can. It does not
// block.
func (m *Manager) Problem(cluster string) string {
	state := m.Store.State()
	if c, _ := state.Cluster(cluster); !c.Spec.Pooler.Enabled() {
		return ""
	}
	outcome := func(key any, pending string) string {
		if text, ok := m.outcomes.Load(key); ok {
			return text.(string)
		}
		return pending
	}
	l, _ := state.Leadership(cluster)
	problem := ""
	for i := range state.Instances(cluster) {
		if i.Host != m.Name {
			continue
		}
		for _, id := range beside(state, i) {
			problem = cmp.Or(problem, outcome(id, "PgBouncer is starting"))
		}
		if i.Incarnation == l.Primary {
			problem = cmp.Or(problem, outcome(i.Incarnation, "the function for auth_query is being checked"))
		}
	}
	return problem
}

// recordOutcome stores the result of an attempt for Problem. Heartbeats carry it, so it is truncated.
func (m *Manager) recordOutcome(key any, err error) {
	text := ""
	if err != nil {
		text = fmt.Sprintf("%.200s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	m.outcomes.Store(key, text)
}

// setWorkers starts and stops workers to match wanted, and wakes those that remain.
func (m *Manager) setWorkers(ctx context.Context, wanted []identity) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := map[identity]*worker{}
	for id, w := range m.workers {
		if slices.Contains(wanted, id) {
			next[id] = w
			w.wake()
		} else {
			w.stop()
			m.outcomes.Delete(id)
		}
	}
	for _, id := range wanted {
		if next[id] == nil {
			next[id] = startWorker(ctx, m, id)
		}
	}
	m.workers = next
}

// Pause serves node.MethodPausePoolers. It fails with model.CodeUnavailable if the daemon is still starting.
func (m *Manager) Pause(ctx context.Context, _ string, request node.PoolerPause) (struct{}, error) {
	var affected []*worker
	m.mu.Lock()
	started := m.workers != nil
	for id, w := range m.workers {
		if id.cluster == request.Cluster && (id.service == model.ServiceReplicaPooler || !request.ReplicaOnly) {
			affected = append(affected, w)
		}
	}
	m.mu.Unlock()
	if !started {
		return struct{}{}, model.Errorf(model.CodeUnavailable, "the daemon on %s is starting", m.Name)
	}
	var err error
	for _, w := range affected {
		err = errors.Join(err, w.pause(ctx, request))
	}
	for _, w := range affected {
		if err == nil && request.Timeout > 0 {
			err = w.awaitIdle(ctx)
		}
	}
	return struct{}{}, err
}
