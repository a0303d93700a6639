package poolers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/postgres/pooler"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	checkInterval      = time.Second
	pausedPollInterval = 20 * time.Millisecond
	maxBackoff         = 10 * time.Second
	secretsInterval    = 2 * time.Second
	passwordInterval   = time.Minute
	passwordTimeout    = 10 * time.Second
	dialTimeout        = 500 * time.Millisecond
	maxPause           = time.Minute // limits what a request or the state file can ask for

	stateFile = "pgctl.json"
)

// state is what the next daemon needs to know about a running process.
type state struct {
	Name   string       `json:"name"`
	Listen string       `json:"listen"`
	User   model.OSUser `json:"user,omitempty"`
	Target string       `json:"target,omitempty"` // instance
	Pause  *pause       `json:"pause,omitempty"`
}

// worker runs one pooler.
type worker struct {
	*Manager
	id      identity
	name    string // CLUSTER-pooler or CLUSTER-pooler-repl, like the operator's deployments
	process pooler.Process
	wakes   atomic.Uint64 // counts the requests to reconcile at once
	reload  atomic.Bool   // PgBouncer may not have loaded the current files

	reading    atomic.Pointer[reading]
	upgradeNow atomic.Bool // an outdated process is not to wait for the maintenance window

	// These are used only by refreshSecrets.
	passwords    map[string]string
	fetchedIndex uint64
	fetchedAt    time.Duration

	login  loginCheck                 // used only by checkLogin
	unused map[string][]pooler.Server // used only by closeUnused: the connections at its last run, by database

	// control serializes commands to PgBouncer and guards the fields below. Successive workers of a port share it, and
	// check their context after locking it, so that one never acts after its successor.
	control   *sync.Mutex
	state     state
	epoch     model.Epoch      // in which PgBouncer was last reloaded
	resources *model.Resources // as last applied
	mayBeHeld bool             // PgBouncer may be paused
	watch     poolWatch
	used      usedDatabases
}

// newWorker returns the worker for id, which takes over the port from previous unless that is nil.
func newWorker(m *Manager, id identity, previous *worker) *worker {
	w := &worker{
		Manager:   m,
		id:        id,
		name:      id.cluster + "-pooler",
		control:   new(sync.Mutex),
		mayBeHeld: true,
		used:      usedDatabases{},
		process:   pooler.Process{Host: m.Processes, Port: id.port, User: id.user},
	}
	if previous != nil {
		w.control = previous.control
	}
	m.outcomes.Delete(id)
	m.outcomes.Delete(loginOf(id))
	if id.service == model.ServiceReplicaPooler {
		w.name += "-repl"
	}

	w.reload.Store(true)
	_ = json.Unmarshal(w.process.ReadFile(stateFile), &w.state) // without it, a running process is restarted
	if p := w.state.Pause; p != nil {
		p.Until = min(p.Until, m.Clock()+maxPause)
	}
	return w
}

func (w *worker) wake() {
	w.wakes.Add(1)
	select {
	case w.wakeup <- struct{}{}:
	default:
	}
}

// remove stops the process on a port that no pooler needs.
func (w *worker) remove(ctx context.Context) (time.Duration, error) {
	w.control.Lock()
	defer w.control.Unlock()
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	return 0, w.process.Remove(ctx)
}

func (w *worker) view() *view {
	s := w.Store.State()
	v := &view{instances: slices.Collect(s.Instances(w.id.cluster)), hosts: map[string]model.Host{}}
	v.self, _ = s.Host(w.Name)
	v.cluster, _ = s.Cluster(w.id.cluster)
	v.leadership, _ = s.Leadership(w.id.cluster)
	for _, i := range v.instances {
		v.hosts[i.Host], _ = s.Host(i.Host)
	}
	if w.id.service == model.ServiceReplicaPooler || w.state.Pause != nil {
		v.live = w.LiveStatus(w.id.cluster)
	}
	return v
}

// reconcile starts or repoints PgBouncer as needed, and then ends its pause if that is due.
func (w *worker) reconcile(ctx context.Context) (again time.Duration, err error) {
	w.control.Lock()
	defer w.control.Unlock()
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}

	v := w.view()
	target, ready := v.route(w.id.service, w.state.Target)
	if target.Name != "" && v.cluster.PortOf(w.id.service) == w.id.port && w.process.HasSecrets() {
		defer func() { w.recordOutcome(w.id, err) }()
		err = w.apply(ctx, v, target)
	}

	if p := w.state.Pause; p != nil && p.over(v, ready && err == nil, w.Clock()) {
		w.state.Pause = nil
		err = errors.Join(err, w.saveState())
	}
	if w.state.Pause == nil && w.mayBeHeld {
		resumeErr := ignoreStopped(errors.Join(w.process.Resume(ctx), w.process.ResumeDatabases(ctx)))
		w.mayBeHeld = resumeErr != nil
		err = errors.Join(err, resumeErr)
	}

	if w.state.Pause != nil {
		return pausedPollInterval, err
	}
	return checkInterval, err
}

func (w *worker) config(v *view, target model.Instance) pooler.Config {
	_, hasVirtualIPs := v.cluster.Spec.VirtualIPs[w.id.service]
	c := pooler.Config{
		Spec:         v.cluster.Spec.Pooler,
		Version:      w.Version(),
		Listen:       model.ListenAddress(w.Address, hasVirtualIPs),
		Address:      w.Address,
		ServerHost:   v.hosts[target.Host].Address,
		ServerPort:   v.cluster.Status.Port,
		ServerProof:  v.cluster.Spec.ServerProof(false),
		SourceRanges: slices.Clone(v.cluster.Spec.SourceRanges),

		ReachesPostgres: len(v.cluster.Spec.UserHBA()) == 0,
	}
	c.Spec.MaxDBConnections = w.used.limit(&v.cluster.Spec)
	c.Spec.Instances = len(v.cluster.PoolerNeighbors(v.instances))
	for _, h := range v.hosts {
		c.SourceRanges = append(c.SourceRanges, h.Address)
	}
	return c
}

// apply makes PgBouncer run with the current configuration.
func (w *worker) apply(ctx context.Context, v *view, target model.Instance) error {
	c := w.config(v, target)
	if w.state.Name != w.name || w.state.Listen != c.Listen || w.state.User != w.id.user {
		if err := w.process.Stop(ctx); err != nil {
			return err
		}
	}

	moved := w.state.Target != target.Name || v.leadership.SteadyEpoch != w.epoch
	w.state.Name = w.name
	w.state.Listen = c.Listen
	w.state.User = w.id.user
	w.state.Target = target.Name
	changed, err := w.process.WriteConfig(c)
	// A promotion can change the role of the same target.
	if changed || v.leadership.SteadyEpoch != w.epoch {
		w.reload.Store(true)
		w.epoch = v.leadership.SteadyEpoch
	}
	if err := errors.Join(err, w.saveState()); err != nil {
		return err
	}

	pools, err := w.process.Pools(ctx)
	w.used.note(pools, c.Spec.User, w.Clock())
	w.recordPools(pools, c)
	w.noteReading(pools, c, err)
	w.OnPools(&v.cluster, w.id.service, w.process, pools)
	if errors.Is(err, pooler.ErrNotRunning) {
		w.resources = &c.Spec.Resources
		w.mayBeHeld = false
		w.reload.Store(false)
		return w.process.Start(ctx, w.name, c.Spec.Resources)
	}
	if err != nil {
		return err
	}

	if w.reload.Swap(false) {
		if err := w.load(ctx, c, moved && w.id.service == model.ServicePooler); err != nil {
			w.reload.Store(true)
			return err
		}
	}
	if w.resources == nil || *w.resources != c.Spec.Resources {
		if err := w.process.SetLimits(ctx, w.name, c.Spec.Resources); err != nil {
			return err
		}
		w.resources = &c.Spec.Resources
	}
	return nil
}

// load makes PgBouncer use its files. It pauses meanwhile to spare clients errors, but not in a failover.
func (w *worker) load(ctx context.Context, c pooler.Config, moved bool) error {
	if !moved {
		w.mayBeHeld = true // reconcile resumes
		if err := w.process.Pause(ctx); err != nil {
			return err
		}
	}
	if err := w.process.Reload(ctx); err != nil {
		return err
	}
	return w.abandonFormerTargets(ctx, c)
}

// abandonFormerTargets disconnects the clients of databases that still use a deposed primary or an unreachable
// standby. They would otherwise wait for minutes, and keep the pool's connections from other clients.
func (w *worker) abandonFormerTargets(ctx context.Context, c pooler.Config) error {
	servers, err := w.process.Servers(ctx)
	usable := map[string]bool{c.ServerHost: true}
	done := map[string]bool{}
	for _, s := range servers {
		if !s.Busy || done[s.Database] {
			continue
		}
		if _, known := usable[s.Host]; !known {
			usable[s.Host] = sameAddress(s.Host, c.ServerHost) ||
				(w.id.service == model.ServiceReplicaPooler && peer.Reachable(ctx, s.Host, c.ServerPort, dialTimeout))
		}
		if !usable[s.Host] {
			done[s.Database] = true
			w.mayBeHeld = true
			err = errors.Join(err, w.process.Disconnect(ctx, s.Database))
		}
	}
	return err
}

func sameAddress(a, b string) bool { return net.ParseIP(a).Equal(net.ParseIP(b)) }

func (w *worker) saveState() error {
	text, err := json.Marshal(w.state)
	if err != nil {
		return err
	}
	return w.process.WriteFile(stateFile, text)
}

func ignoreStopped(err error) error {
	if errors.Is(err, pooler.ErrNotRunning) {
		return nil
	}
	return err
}

// pause starts, renews or withdraws a pause. The pause is saved first, so that the next daemon keeps it until the
// disruption is over.
func (w *worker) pause(ctx context.Context, request node.PoolerPause) error {
	w.control.Lock()
	defer w.control.Unlock()
	defer w.wake()
	if request.Timeout <= 0 {
		if p := w.state.Pause; p != nil && p.Before == request.Before {
			p.Until = w.Clock()
		}
		return nil
	}

	return w.beginPause(ctx, &pause{Before: request.Before, Until: w.Clock() + min(request.Timeout, maxPause)})
}

// beginPause requires w.control.
func (w *worker) beginPause(ctx context.Context, p *pause) error {
	l, _ := w.Store.State().Leadership(w.id.cluster)
	p.SystemID = l.SystemID
	if renewed := w.state.Pause; renewed != nil {
		p.SystemID = renewed.SystemID
	}

	w.state.Pause = p
	w.mayBeHeld = true
	if err := w.saveState(); err != nil {
		return err
	}
	return ignoreStopped(w.process.Pause(ctx))
}

// awaitIdle waits until a paused PgBouncer has no connection to PostgreSQL left.
func (w *worker) awaitIdle(ctx context.Context) error {
	return clock.Poll(ctx, pausedPollInterval, func() (bool, error) {
		servers, err := w.process.Servers(ctx)
		if len(servers) > 0 {
			return false, nil
		}
		return true, ignoreStopped(err)
	})
}

// refreshSecrets keeps the password and TLS files current. Fetching them can take seconds while a server is down, so
// it is not part of reconcile. A failure is only logged: it is normal for a new cluster, and the old files still work.
func (w *worker) refreshSecrets(ctx context.Context) (again time.Duration, err error) {
	s := w.Store.State()
	// The periodic fetch corrects an answer from a server that was behind.
	index := s.Changed(fsm.ClusterTopic(w.id.cluster))
	if index != w.fetchedIndex || w.Clock()-w.fetchedAt > passwordInterval {
		fetchCtx, cancel := context.WithTimeout(ctx, passwordTimeout)
		defer cancel()
		w.passwords, err = w.Passwords(fetchCtx, w.id.cluster)
		w.fetchedIndex = index
		w.fetchedAt = w.Clock()
	}

	if err == nil {
		err = w.writeSecrets(ctx, s)
	}
	if err != nil && ctx.Err() == nil {
		w.Log.Info("failed to update a pooler's credentials; will retry", "pooler", w.name, "error", err)
		w.fetchedIndex = 0
	}
	return secretsInterval, nil
}

// writeSecrets gives PgBouncer the certificate of the instance beside it, which has the poolers' names and addresses.
func (w *worker) writeSecrets(ctx context.Context, s *fsm.State) (err error) {
	cluster, _ := s.Cluster(w.id.cluster)
	secrets := pooler.Secrets{User: cluster.Spec.Pooler.User, Password: w.passwords[cluster.Spec.Pooler.User]}
	if secrets.Password == "" {
		return fmt.Errorf("role %q has no password yet", secrets.User)
	}

	var neighbor model.Incarnation
	for i := range s.Instances(w.id.cluster) {
		if i.Host == w.Name {
			neighbor = i.Incarnation
		}
	}
	secrets.Cert, secrets.Key, secrets.CA, err = w.TLS(neighbor)
	if err != nil {
		return err
	}

	w.control.Lock() // a reload must not see a key without its certificate
	defer w.control.Unlock()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	changed, err := w.process.WriteSecrets(secrets)
	if changed {
		w.reload.Store(true)
		w.wake()
	}
	return err
}
