package instance

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// Each goroutine of the keeper panics in its first call of a dependency, and must come back for a second.
func TestSpaceKeeperSurvivesPanics(t *testing.T) {
	var guard, trimmer, events atomic.Int32
	panicOnce := func(calls *atomic.Int32) {
		if calls.Add(1) == 1 {
			panic("a bug")
		}
	}

	e := env{
		pg:  &control.Instance{Handle: &control.Handle{Options: control.Options{Data: t.TempDir()}}},
		log: slog.New(slog.DiscardHandler),
		now: clock.SinceBoot,
	}
	activity := &activityTracker{env: e}
	k := &spaceKeeper{env: e, activity: activity, trimmer: &walTrimmer{env: e, activity: activity}}
	k.now = func() time.Duration {
		panicOnce(&guard)
		return clock.SinceBoot()
	}
	k.trimmer.leadership = func(string) (model.Leadership, bool) {
		panicOnce(&trimmer)
		return model.Leadership{}, false
	}
	k.recordEvent = func(model.Event) { panicOnce(&events) }

	k.start(nil, false)
	defer k.stop()
	eventually.True(t, "all goroutines run again", func() bool {
		wakeUp(k.wakeTrimmer)
		k.recordEvent(model.Event{})
		return guard.Load() > 1 && trimmer.Load() > 1 && events.Load() > 1
	})
}
