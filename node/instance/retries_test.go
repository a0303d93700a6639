package instance

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

func TestRetriesWaitForTheLimiter(t *testing.T) {
	b := newFixture(t)
	phase := model.Steady
	b.deps.Leadership = func(string) (model.Leadership, bool) { return model.Leadership{Phase: phase}, true }
	var now atomic.Int64
	b.deps.Clock = func() time.Duration { return time.Duration(now.Load()) }
	s := b.start(false)
	others := &b.deps.Retries.running
	others.Store(maxRetries)
	responds := func() bool { return s.Observe(b.ctx).State == ha.Running }
	timeOut := func() {
		t.Helper()
		expired, cancel := context.WithTimeout(b.ctx, 0)
		defer cancel()
		if !s.Observe(expired).Unresponsive || !s.Observe(b.ctx).Unresponsive {
			t.Fatal("a failed observation was retried although the limiter is full")
		}
	}
	b.eventually("a first attempt is limited", responds)

	timeOut()
	others.Add(-1)
	b.eventually("no retry although there is room", responds)
	if n := others.Add(1); n != maxRetries {
		t.Errorf("%d retries are counted, want %d", n, maxRetries)
	}

	timeOut()
	phase = model.Recruiting
	b.eventually("an election waits for the limiter", responds)
	phase = model.Steady

	timeOut()
	p := &prober{env: s.env, activity: s.observer.activity, retries: s.observer.activity.retries}
	b.eventually("a first liveness check is limited", func() bool {
		p.slow = false
		return p.checkLiveness(b.ctx, true) == nil && p.slow
	})
	p.last = control.Health{Starved: true}
	if err := p.checkLiveness(b.ctx, true); err != nil || !p.last.Starved {
		t.Errorf("a slow instance was probed again: %+v, error %v", p.last, err)
	}

	timeOut()
	b.eventually("a full limiter holds retries back for good", func() bool {
		now.Add(int64(maxRetryWait))
		return responds() && p.checkLiveness(b.ctx, true) == nil && p.starvedChecks == 0
	})

	timeOut()
	_, err := s.pg.Stop(b.ctx, time.Minute)
	b.must(err)
	if state := s.Observe(b.ctx).State; state != ha.Down {
		t.Errorf("state after a shutdown is %s", state)
	}
}
