package service

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// bench runs one controller whose keys the test sets. A real store cannot run in a synctest bubble.
type bench struct {
	runtime *Runtime
	changed chan struct{}

	mu     sync.Mutex
	keys   Keys
	calls  map[string][]time.Duration // start times, by cluster
	events []string
}

func (b *bench) State() *fsm.State { return new(fsm.State) }

func (b *bench) Wait(ctx context.Context, _ uint64, _ ...fsm.Topic) (*fsm.State, error) {
	select {
	case <-b.changed:
	case <-ctx.Done():
	}
	return b.State(), ctx.Err()
}

func startBench(t *testing.T, c Controller) *bench {
	b := &bench{changed: make(chan struct{}), calls: map[string][]time.Duration{}}
	b.runtime = &Runtime{Store: b, Log: discard, RecordEvent: func(e model.Event) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.events = append(b.events, e.Cluster+" "+e.Kind.String())
	}}
	began := time.Now()
	reconcile := c.Reconcile
	c.Keys = func(*fsm.State) Keys {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.keys
	}
	c.Reconcile = func(ctx context.Context, key Key) (time.Duration, error) {
		b.mu.Lock()
		b.calls[key.Cluster] = append(b.calls[key.Cluster], time.Since(began))
		b.mu.Unlock()
		return reconcile(ctx, key)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = b.runtime.Service(c).Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return b
}

// set replaces the keys, and lets the given time pass.
func (b *bench) set(versions map[string]uint64, then time.Duration) {
	keys := Keys{}
	for cluster, version := range versions {
		keys[Key{Cluster: cluster}] = version
	}
	b.mu.Lock()
	b.keys = keys
	b.mu.Unlock()
	b.changed <- struct{}{}
	time.Sleep(then)
	synctest.Wait()
}

func (b *bench) seen() (calls map[string][]time.Duration, events []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.calls), slices.Sorted(slices.Values(b.events))
}

func TestKeysFailIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mended := time.Now().Add(5 * time.Minute)
		b := startBench(t, Controller{Name: "c", Reconcile: func(ctx context.Context, key Key) (time.Duration, error) {
			switch broken := time.Now().Before(mended); {
			case key.Cluster == "hangs":
				<-ctx.Done()
			case key.Cluster == "panics" && broken:
				Each([]int{1, 2}, func(int, int) { panic("bug") })
			case key.Cluster == "fails" && broken:
				return 0, errTest
			case key.Cluster == "polls":
				return time.Second, nil
			}
			return 0, nil
		}})
		keys := map[string]uint64{"hangs": 1, "panics": 1, "fails": 1, "polls": 1, "idle": 1}
		b.set(keys, 4*time.Minute)
		calls, events := b.seen()
		if len(calls["polls"]) != 241 || len(calls["hangs"]) != 1 || len(calls["idle"]) != 1 {
			t.Errorf("calls: %v", calls)
		}
		if slices.Equal(calls["fails"], calls["panics"]) || len(calls["fails"]) < 10 {
			t.Errorf("retries lack jitter, or have ended: %v", calls["fails"])
		}
		for n, at := range calls["fails"][1:] {
			if got, most := at-calls["fails"][n], min(firstRetry<<n, maxBackoff); got > most || got < most*3/4 {
				t.Errorf("delay %d is %v, want 75 to 100%% of %v", n, got, most)
			}
		}
		if want := []string{"fails controller.failing", "panics controller.failing"}; !slices.Equal(events, want) ||
			b.runtime.Stats()["c"].Failing != 2 {
			t.Errorf("events %q, stats %+v", events, b.runtime.Stats())
		}

		b.set(keys, 4*time.Minute)
		calls, events = b.seen()
		if len(events) != 4 || events[1] != "fails controller.recovered" || b.runtime.Stats()["c"].Failing != 0 {
			t.Errorf("events %q, stats %+v", events, b.runtime.Stats())
		}
		if len(calls["idle"]) != 1 {
			t.Errorf("a key with an unchanged version was reconciled at %v", calls["idle"])
		}
	})
}

func TestChangesOfKeys(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name       string
		controller Controller
		then       []map[string]uint64 // one each second, after {"a": 1}
		want       []time.Duration     // starts of a, which works for 10 s and takes 2 s to stop
	}{
		{"new versions follow the run", Controller{}, []map[string]uint64{{"a": 2}, {"a": 3}}, []time.Duration{0, 12 * s}},
		{"a new version interrupts", Controller{Interrupt: true}, []map[string]uint64{{"a": 2}}, []time.Duration{0, 3 * s}},
		{"a key returns", Controller{}, []map[string]uint64{{}, {"a": 1}}, []time.Duration{0, 3 * s}},
		{"a queued key goes", Controller{}, []map[string]uint64{{"a": 2}, {}}, []time.Duration{0}},
		{
			"workers",
			Controller{Workers: 1},
			[]map[string]uint64{{"a": 1, "b": 1}, {"a": 2, "b": 1}},
			[]time.Duration{0, 24 * s},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.controller.Reconcile = func(ctx context.Context, _ Key) (time.Duration, error) {
					select {
					case <-ctx.Done():
					case <-time.After(10 * s):
					}
					time.Sleep(2 * s)
					return 0, ctx.Err()
				}
				b := startBench(t, c.controller)
				for _, keys := range append([]map[string]uint64{{"a": 1}}, c.then...) {
					b.set(keys, s)
				}
				time.Sleep(time.Minute)
				if calls, _ := b.seen(); !slices.Equal(calls["a"], c.want) || b.runtime.Stats()[""].Errors > 0 {
					t.Errorf("starts at %v, want %v; stats %+v", calls["a"], c.want, b.runtime.Stats())
				}
			})
		})
	}
}

// A key has its own memory until it disappears, and only its latest request to be called again counts.
func TestStepRemembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		calls := make(chan string, 100)
		b := startBench(t, Controller{Pause: time.Second, New: func(Key) Step {
			n := 0
			return func(context.Context) (time.Duration, error) {
				n++
				calls <- fmt.Sprint(n, "@", time.Since(began))
				return 10 * time.Second, nil
			}
		}})
		synctest.Wait()
		b.set(map[string]uint64{"a": Version("x")}, 0) // each change waits for the pause
		b.set(map[string]uint64{"a": Version("x")}, 0)
		b.set(map[string]uint64{"a": Version("y")}, 15*time.Second)
		b.set(nil, time.Minute)
		b.set(map[string]uint64{"a": Version("y")}, 0)
		var got []string
		for len(calls) > 0 {
			got = append(got, <-calls)
		}
		if want := []string{"1@1s", "2@3s", "3@13s", "1@1m18s"}; !slices.Equal(got, want) {
			t.Errorf("calls %q, want %q", got, want)
		}
	})
}

func TestRoutineControllerWaitsForTheStartsOfItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBench(t, Controller{
			Routine: true, Reconcile: func(context.Context, Key) (time.Duration, error) { return 0, nil },
		})
		synctest.Wait()
		host := budget.New(2, func() time.Duration { return time.Hour })
		b.runtime.Budget = host
		host.Ask(budget.Outage, "a", nil)
		start := host.Ask(budget.Outage, "b", nil)

		b.set(map[string]uint64{"shop": 1}, time.Minute)
		if runs := b.runtime.Stats()[""].Runs; runs > 0 {
			t.Fatal("it has run before the starts")
		}
		start.Done()
		synctest.Wait()
		if runs := b.runtime.Stats()[""].Runs; runs != 1 {
			t.Errorf("it has run %d times after a start has ended", runs)
		}
	})
}
