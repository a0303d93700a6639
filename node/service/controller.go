package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	// firstRetry is the delay after a key's first failure. It doubles up to Controller.MaxBackoff.
	firstRetry = 250 * time.Millisecond
	// failingAfter is the number of failures in a row from which a key counts as failing. That takes about two seconds,
	// which outlasts an election of the Raft leader.
	failingAfter = 4
)

// Key identifies one unit of a controller's work. Cluster and Instance also say whom its events concern. The zero Key
// suits a controller that has only one.
type Key struct {
	Cluster, Instance string
	Operation         model.OperationID
	Name              string // anything else, such as a git source
}

// Keys maps each key of a controller to a version, usually the store index at which its input last changed.
type Keys map[Key]uint64

// Version returns a version for inputs that have no store index. They must not contain pointers.
func Version(inputs ...any) uint64 {
	return maphash.String(versionSeed, fmt.Sprintf("%#v", inputs))
}

var versionSeed = maphash.MakeSeed()

// Aligned returns the time until the next multiple of interval since boot. Keys that poll with it share one wakeup.
func Aligned(interval time.Duration) time.Duration {
	phase := (time.Since(booted)%interval + interval) % interval // virtual time lies before the boot
	return interval - phase
}

// booted has a reading of Go's monotonic clock, which unlike the boot clock follows virtual time.
var booted = time.Now().Add(-clock.SinceBoot())

// Step is Controller.Reconcile for one key.
type Step func(ctx context.Context) (again time.Duration, err error)

// Controller describes a level-triggered loop. [Runtime] runs it, and supplies the waiting, backoff, panic recovery,
// events and metrics.
type Controller struct {
	Name string

	// Keys returns the keys that exist. It must be quick. It is called at the start, when one of Topics changes, and as
	// Resync and Wake say. A key is reconciled when it appears and whenever its version differs. When it disappears,
	// its reconciliation is canceled. If Keys is nil, there is only the zero Key, which is reconciled on each occasion.
	Keys   func(*fsm.State) Keys
	Topics []fsm.Topic
	Resync time.Duration          // if positive, the longest time between two calls of Keys
	Wake   func() <-chan struct{} // if not nil, is called before Keys and returns a channel that signals other changes
	// Pause is the shortest time between two calls of Keys. It merges the many changes of a failover. A pause of a second
	// or more grows while the host is overloaded, since no failover waits for such a controller.
	Pause time.Duration

	// Reconcile does the work of one key. Calls for one key never overlap, and those for different keys do not wait for
	// each other, unless Workers is set. If again is positive, it is called again after that time at the latest. After
	// an error or a panic it is called again with backoff. It must return soon after ctx is canceled, and release
	// locks with defer. Panics in goroutines that it starts are not recovered, so it should use [Each].
	Reconcile func(ctx context.Context, key Key) (again time.Duration, err error)
	// New replaces Reconcile for work that remembers something between calls. It is called when a key has appeared, and
	// the result is used until the key disappears or the controller stops.
	New func(Key) Step

	// Routine makes each reconciliation wait for a turn of [budget.Routine], behind the starts and failovers of the host.
	Routine bool

	Interrupt  bool          // a new version cancels the reconciliation of the old one
	Workers    int           // limit of concurrent reconciliations; 0 means none
	MaxBackoff time.Duration // 0 means one minute
}

// Stats counts the work of a controller on this host.
type Stats struct {
	Runs, Errors uint64
	Failing      int // keys
}

// StateWatcher is the part of *raftstore.Store that controllers wait for.
type StateWatcher interface {
	State() *fsm.State
	Wait(ctx context.Context, index uint64, topics ...fsm.Topic) (*fsm.State, error)
}

// Runtime runs controllers. All exported fields but Budget are required.
type Runtime struct {
	Host        string
	Store       StateWatcher
	RecordEvent func(model.Event)
	Log         *slog.Logger
	Budget      *budget.Budget

	mu    sync.Mutex // guards stats, and the keys of all loops
	stats map[string]Stats
}

// Stats returns the counts of each controller that has run, by name.
func (r *Runtime) Stats() map[string]Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.stats)
}

// count changes the Stats of a controller. The caller holds r.mu.
func (r *Runtime) count(name string, runs, errs uint64, failing int) {
	if r.stats == nil {
		r.stats = map[string]Stats{}
	}
	s := r.stats[name]
	r.stats[name] = Stats{s.Runs + runs, s.Errors + errs, s.Failing + failing}
}

// Service returns the service that runs c. When it ends, all reconciliations have returned.
func (r *Runtime) Service(c Controller) Service {
	return Service{Name: c.Name, Run: func(ctx context.Context) error {
		l := &loop{Runtime: r, Controller: c, queue: workqueue.NewTyped[Key](), keys: map[Key]*keyState{}}
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer func() {
			cancel()
			l.queue.ShutDown()
			wg.Wait()
			l.setKeys(nil)
		}()

		wg.Go(func() { l.dispatch(ctx, &wg) })
		return l.watch(ctx)
	}}
}

// loop is one run of a controller.
type loop struct {
	*Runtime
	Controller
	queue *workqueue.Typed[Key]
	keys  map[Key]*keyState
}

type keyState struct {
	version  uint64
	step     Step   // used only by the running reconciliation
	cancel   func() // ends the running reconciliation, or withdraws the request for the next
	failures int    // in a row
	failing  bool   // an event has said so
}

// watch keeps the keys up to date until ctx is done or the store is closed.
func (l *loop) watch(ctx context.Context) error {
	for round := uint64(0); ctx.Err() == nil; round++ {
		var wake <-chan struct{}
		if l.Wake != nil {
			wake = l.Wake()
		}

		state := l.Store.State()
		keys := Keys{{}: round}
		if l.Keys != nil {
			keys = l.Keys(state)
		}
		l.setKeys(keys)

		pause := l.Pause
		if pause >= time.Second {
			pause = l.Budget.Stretch(pause)
		}
		if pause > 0 && clock.Sleep(ctx, pause) != nil {
			return nil
		}
		if err := l.await(ctx, state.Index(), wake); err != nil {
			return err
		}
	}
	return nil
}

func (l *loop) await(ctx context.Context, index uint64, wake <-chan struct{}) error {
	if l.Resync > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.Resync)
		defer cancel()
	}
	return runUntil(ctx, wake, func(ctx context.Context) error {
		_, err := l.Store.Wait(ctx, index, l.Topics...)
		return err
	})
}

func (l *loop) setKeys(keys Keys) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, s := range l.keys {
		if _, exists := keys[key]; !exists {
			s.cancel()
			delete(l.keys, key)
			if s.failing {
				l.count(l.Name, 0, 0, -1)
			}
		}
	}

	for key, version := range keys {
		switch s := l.keys[key]; {
		case s == nil:
			l.keys[key] = &keyState{cancel: func() {}}
		case s.version == version:
			continue
		case l.Interrupt:
			s.cancel()
		}
		l.keys[key].version = version
		l.queue.Add(key)
	}
}

// dispatch starts a goroutine for each key that is due.
func (l *loop) dispatch(ctx context.Context, wg *sync.WaitGroup) {
	const unlimited = 1 << 30
	slots := make(chan struct{}, cmp.Or(l.Workers, unlimited))
	for {
		slots <- struct{}{}
		key, closed := l.queue.Get()
		if closed {
			return
		}

		wg.Go(func() {
			e := l.reconcile(ctx, key)
			l.queue.Done(key) // first, because recording blocks while there is no Raft leader
			<-slots
			if !e.Kind.IsZero() {
				e.Cluster = key.Cluster
				e.Instance = key.Instance
				e.Host = l.Host
				l.RecordEvent(e)
			}
		})
	}
}

// reconcile runs one reconciliation and schedules the next. It returns an event if the key starts or stops failing.
func (l *loop) reconcile(ctx context.Context, key Key) (e model.Event) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	l.mu.Lock()
	s := l.keys[key]
	if s != nil {
		s.cancel()
		s.cancel = cancel
	}
	l.mu.Unlock()
	if s == nil || ctx.Err() != nil {
		return e
	}

	var again time.Duration
	err := Recovering(l.Log, l.Name, func() (err error) {
		again, err = l.call(ctx, key, s)
		return err
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	subject := l.Name
	if key.Name != "" {
		subject += " (" + key.Name + ")"
	}
	subject += " on " + l.Host

	switch {
	case ctx.Err() != nil: // the key is gone, or has been queued for its new version
		return e
	case err == nil:
		l.count(l.Name, 1, 0, 0)
		if s.failing {
			l.count(l.Name, 0, 0, -1)
			e = model.Event{
				Severity: model.SeverityInfo, Kind: model.EventControllerRecovered, Message: subject + " works again",
			}
		}
		s.failures = 0
		s.failing = false
	default:
		l.count(l.Name, 1, 1, 0)
		s.failures++
		again = backoff.Delay(s.failures, firstRetry, cmp.Or(l.MaxBackoff, maxBackoff))
		if s.failures > 1 || model.CodeOf(err) != model.CodeConflict { // a lost race is routine
			l.Log.Warn(subject+" failed; will retry", "cluster", key.Cluster, "instance", key.Instance, "error", err)
		}

		_, panicked := errors.AsType[*panics.Error](err)
		if !s.failing && (s.failures >= failingAfter || panicked) {
			s.failing = true
			l.count(l.Name, 0, 0, 1)
			e = model.Event{
				Severity: model.SeverityWarning, Kind: model.EventControllerFailing,
				Message: fmt.Sprintf("%s keeps failing, and will be retried: %.1000v", subject, err),
			}
		}
	}

	if again > 0 {
		timer := time.AfterFunc(again, func() { l.queue.Add(key) })
		s.cancel = func() { timer.Stop() }
	}
	return e
}

func (l *loop) call(ctx context.Context, key Key, s *keyState) (again time.Duration, err error) {
	if l.Routine {
		turn, err := l.Budget.Await(ctx, budget.Routine)
		if err != nil {
			return 0, err
		}
		defer turn.Done()
	}

	if l.New == nil {
		return l.Reconcile(ctx, key)
	}
	if s.step == nil {
		s.step = l.New(key)
	}
	return s.step(ctx)
}
