package node

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// costManager counts the calls that make PostgreSQL work.
type costManager struct {
	fakeManager
	queries, connections atomic.Int32
}

func (m *costManager) Observe(ctx context.Context) Observation {
	m.queries.Add(1)
	return m.fakeManager.Observe(ctx)
}

func (m *costManager) CheckHealth(_ context.Context, thorough bool) error {
	if thorough {
		m.connections.Add(1)
	}
	return nil
}

// agedStore has not heard from a server for the given time.
type agedStore struct {
	hostStore
	age *atomic.Int64
}

func (s agedStore) Age() time.Duration { return time.Duration(s.age.Load()) }

// An idle primary is left alone until there is a reason to doubt it or its connection to the others.
func TestIdlePrimaryIsProbedOnSuspicion(t *testing.T) {
	for name, c := range map[string]struct {
		cause                func(*fixture, *Observation, *atomic.Int64)
		queries, connections bool
	}{
		"nothing": {cause: func(*fixture, *Observation, *atomic.Int64) {}},
		"no contact with servers": {
			cause:   func(_ *fixture, _ *Observation, age *atomic.Int64) { age.Store(int64(time.Second)) },
			queries: true,
		},
		"commit waits": {
			cause:   func(_ *fixture, o *Observation, _ *atomic.Int64) { o.CommitWait = 2 * time.Second },
			queries: true, connections: true,
		},
		"election": {
			cause:   func(in *fixture, _ *Observation, _ *atomic.Int64) { in.store.state.leadership.Phase = model.Recruiting },
			queries: true, connections: true,
		},
		"no answer": {
			cause:       func(_ *fixture, o *Observation, _ *atomic.Int64) { o.Unresponsive = true },
			connections: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := newFixture(t)
				m := &costManager{}
				age := &atomic.Int64{}
				start := time.Now()
				m.observation.PostgresStatus = ha.PostgresStatus{
					Directory: ha.ReadyDirectory, State: ha.Running, Primary: true, Open: true,
					Slots: []string{"pgctl_bbbbbbbb", "pgctl_cccccccc"}, Confirmed: &ha.Confirmation{Epoch: 1, Version: 1},
				}
				n := in.node
				n.Clock = func() time.Duration { return boot + time.Since(start) }
				n.Store = agedStore{hostStore{in.store}, age}
				n.openInstance = func(model.Instance, model.Cluster) (InstanceManager, error) { return m, nil }
				n.ensureAgent(t.Context(), in.store.state.instances[0], n.Store.State())
				defer n.stopAgents()
				time.Sleep(3 * ha.LoginInterval)
				if q, c := m.queries.Swap(0), m.connections.Swap(0); q > 5 || c < 2 || c > 3 {
					t.Errorf("%d queries and %d connections in a minute", q, c)
				}
				in.store.mu.Lock()
				m.mu.Lock()
				c.cause(in, &m.observation, age)
				m.mu.Unlock()
				in.store.mu.Unlock()
				time.Sleep(4 * time.Second)
				if q, n := m.queries.Load(), m.connections.Load(); q > 1 != c.queries || n > 1 != c.connections {
					t.Errorf("%d queries and %d connections afterwards", q, n)
				}
			})
		})
	}
}

// diskManager has a full disk until it is freed.
type diskManager struct {
	fakeManager
	freed atomic.Bool
}

func (m *diskManager) CheckHealth(context.Context, bool) error {
	if m.freed.Load() {
		return nil
	}
	return ErrDiskFull
}

// If the agent forgot it, it would restart an instance that has just started for reads only.
func TestFullDiskIsRememberedDuringStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &diskManager{}
		n := newFixture(t).node
		start := time.Now()
		n.Clock = func() time.Duration { return boot + time.Since(start) }
		a := &agent{node: n, manager: m, diskFull: true}
		a.observed.State = ha.Starting
		go a.runHealthChecks(t.Context())
		for _, want := range []bool{true, false} {
			time.Sleep(3 * ha.CheckInterval)
			synctest.Wait()
			a.mu.Lock()
			if a.diskFull != want {
				t.Errorf("diskFull is %v", a.diskFull)
			}
			a.mu.Unlock()
			m.freed.Store(true)
		}
	})
}

func TestOverloadExcusesMostOfAnUnansweredLogin(t *testing.T) {
	stalled := DiskError{Fault: model.DiskFault{State: model.DiskStalled}}
	for name, c := range map[string]struct {
		overloaded bool
		err        error
		want       time.Duration
	}{
		"calm":         {false, context.DeadlineExceeded, 0},
		"overloaded":   {true, context.DeadlineExceeded, 8 * time.Second},
		"runnable":     {true, ErrStarved, 10 * time.Second},
		"suspended":    {true, ErrFrozen, 0},
		"stalled disk": {true, stalled, 0},
	} {
		a := &agent{node: newFixture(t).node}
		if c.overloaded {
			a.node.Budget.RecordWaits(time.Second, 3*time.Second, 1000)
		}
		if a.recordHealth(c.err, true, boot-10*time.Second); a.starvedFor != c.want {
			t.Errorf("%s: %s of 10s are excused, want %s", name, a.starvedFor, c.want)
		}
	}
}
