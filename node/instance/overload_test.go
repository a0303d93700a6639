package instance

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/provision/process"
)

func timeOutOthers(o *Overload, count int) {
	for n := range count {
		o.recordTimeout("other-" + strconv.Itoa(n))
	}
}

func TestOverloadNeedsTimeoutsAndSaturation(t *testing.T) {
	var now time.Duration
	saturated := false
	o := &Overload{Clock: func() time.Duration { return now }, Saturated: func() bool { return saturated }}
	if timeOutOthers(o, 100); o.active() {
		t.Error("instances that hang on an idle host count as an overload")
	}
	saturated = true
	for range overloadInstances {
		if timeOutOthers(o, overloadInstances-1); o.active() {
			t.Error("repeated timeouts of too few instances count as an overload")
		}
	}
	if timeOutOthers(o, overloadInstances); !o.active() {
		t.Error("the overload was not detected")
	}
	if now += overloadWindow; o.active() {
		t.Error("the overload outlasts the timeouts")
	}
}

// overloadFixture is a running instance on a saturated host. Its Overload has a clock of its own.
type overloadFixture struct {
	*fixture
	phase       atomic.Value // model.Phase
	now, ofHost atomic.Int64
}

func newOverloadFixture(t *testing.T) *overloadFixture {
	f := &overloadFixture{fixture: newFixture(t)}
	f.phase.Store(model.Steady)
	f.deps.Leadership = func(string) (model.Leadership, bool) {
		return model.Leadership{Phase: f.phase.Load().(model.Phase)}, true
	}
	f.deps.Clock = func() time.Duration { return time.Duration(f.now.Load()) }
	f.deps.Overload = &Overload{
		Clock: func() time.Duration { return time.Duration(f.ofHost.Load()) }, Saturated: func() bool { return true },
	}
	return f
}

func TestOverloadLimitsRetries(t *testing.T) {
	f := newOverloadFixture(t)
	s := f.start(false)
	host := f.deps.Overload
	host.retries.Store(maxRetries)
	responds := func() bool { return s.Observe(f.ctx).State == ha.Running }
	timeOut := func() {
		t.Helper()
		expired, cancel := context.WithTimeout(f.ctx, 0)
		defer cancel()
		timeOutOthers(host, overloadInstances-1) // this instance is the last one needed
		if !s.Observe(expired).Unresponsive || !s.Observe(f.ctx).Unresponsive {
			t.Fatal("a failed observation was retried although too many retries are in progress")
		}
	}
	f.eventually("the instance does not respond", responds)
	if timeOutOthers(host, overloadInstances); !host.active() {
		t.Fatal("the host is not overloaded")
	}
	f.eventually("a first attempt is limited", func() bool {
		s.observer.activity.failure = nil
		return responds()
	})
	f.ofHost.Add(int64(overloadWindow))

	timeOut()
	host.retries.Add(-1)
	f.eventually("no retry although there is room", responds)
	if n := host.retries.Add(1); n != maxRetries {
		t.Errorf("%d retries are counted, want %d", n, maxRetries)
	}

	timeOut()
	f.phase.Store(model.Recruiting)
	f.eventually("retries are limited in an election", responds)
	f.phase.Store(model.Steady)

	timeOut()
	f.eventually("retries are limited after the overload", func() bool {
		f.ofHost.Add(int64(overloadWindow))
		return responds()
	})

	timeOut()
	f.eventually("retries are held back for good", func() bool {
		f.now.Add(int64(maxRetryWait))
		return responds()
	})

	timeOut()
	_, err := s.pg.Stop(f.ctx, time.Minute)
	f.must(err)
	if state := s.Observe(f.ctx).State; state != ha.Down {
		t.Errorf("state after a shutdown is %s", state)
	}
}

func TestOverloadLimitsProbes(t *testing.T) {
	f := newOverloadFixture(t)
	s := f.start(false)
	host := f.deps.Overload
	clear(host.timeouts) // of a slow start
	timeOutOthers(host, overloadInstances)
	host.retries.Store(maxRetries)
	p := &prober{env: s.env, load: s.observer.activity.load}
	skip := func() {
		t.Helper()
		p.starvedChecks = 0
		if err := p.checkLiveness(f.ctx, true); err != nil || p.starvedChecks != 1 {
			t.Fatalf("a probe was not skipped: %d excuses, error %v", p.starvedChecks, err)
		}
	}
	passes := func(thorough bool) bool {
		p.starvedChecks = 1
		return p.checkLiveness(f.ctx, thorough) == nil && p.starvedChecks == 0
	}
	skip()
	if _, counted := host.timeouts[f.self.Name]; counted {
		t.Error("a skipped routine probe prolongs the overload")
	}
	f.eventually("a check without suspicion needs a probe", func() bool { return passes(false) })
	if p.unanswered = true; passes(false) {
		t.Error("an unanswered probe is forgotten")
	}
	if _, counted := host.timeouts[f.self.Name]; !counted {
		t.Error("a probe that is waiting for its retry does not prolong the overload")
	}
	if p.starvedChecks = maxStarvedChecks; p.checkLiveness(f.ctx, true) == nil {
		t.Error("an overload excuses without a limit")
	}

	skip()
	host.retries.Add(-1)
	f.eventually("a probe is skipped although there is room", func() bool { return passes(true) })
	host.retries.Add(1)

	skip()
	f.phase.Store(model.Recruiting)
	f.eventually("a probe is skipped in an election", func() bool { return passes(true) })
	f.phase.Store(model.Steady)

	skip()
	f.eventually("a full disk is forgotten", func() bool {
		p.lastErr = node.ErrDiskFull
		return passes(true)
	})

	expired, cancel := context.WithTimeout(f.ctx, 0)
	defer cancel()
	f.ofHost.Add(int64(overloadWindow))
	if p.unanswered = false; !p.probe(expired).Starved {
		t.Error("a first timeout on saturated CPUs is not excused")
	}
	f.eventually("every timeout on saturated CPUs is excused", func() bool { return !p.probe(expired).Starved })
	timeOutOthers(host, overloadInstances-1)
	if h := p.probe(expired); !h.Starved || !host.active() {
		t.Errorf("a probe that completes an overload is not excused: %+v", h)
	}

	pid, _, _, _ := s.pg.Processes.Find(s.pg.PGData())
	f.must(syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	f.eventually("the postmaster was not suspended", func() bool { return process.Local{}.Frozen(s.pg.PGData()) })
	if err := p.checkLiveness(f.ctx, false); !errors.Is(err, node.ErrFrozen) {
		t.Errorf("a suspended postmaster on an overloaded host: %v", err)
	}
}
