package service

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/raftstore"
)

type fakeWatcher struct {
	mu       sync.Mutex
	isLeader bool
	changed  chan struct{}
}

func (f *fakeWatcher) WatchLeader() (bool, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isLeader, f.changed
}

func (f *fakeWatcher) set(isLeader bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.changed)
	f.isLeader = isLeader
	f.changed = make(chan struct{})
}

// start runs s until the end of the test.
func start(t *testing.T, s Service) {
	done := make(chan error)
	go func() { done <- Run(t.Context(), discard, s) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestWhileLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watcher := &fakeWatcher{changed: make(chan struct{})}
		result := make(chan error)
		var starts, running atomic.Int32
		start(t, WhileLeader(watcher, Service{Run: func(ctx context.Context) error {
			starts.Add(1)
			running.Add(1)
			defer running.Add(-1)
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-result:
				return err
			}
		}}))
		for _, step := range []struct {
			name            string
			action          func()
			starts, running int32
		}{
			{"follower", func() {}, 0, 0},
			{"elected", func() { watcher.set(true) }, 1, 1},
			{"re-elected in a later term", func() { watcher.set(true) }, 2, 1},
			{"failed", func() { result <- errTest }, 2, 0},
			{"restarted", func() { time.Sleep(minBackoff) }, 3, 1},
			{"finished", func() { result <- nil; time.Sleep(time.Hour) }, 3, 0},
			{"elected again", func() { watcher.set(true) }, 4, 1},
			{"deposed", func() { watcher.set(false) }, 4, 0},
		} {
			step.action()
			synctest.Wait()
			if s, r := starts.Load(), running.Load(); s != step.starts || r != step.running {
				t.Fatalf("%s: %d starts, %d running; want %d, %d", step.name, s, r, step.starts, step.running)
			}
		}
	})
}

func TestWhileLeaderFollowsRaftLeadership(t *testing.T) {
	var configs []raftstore.Config
	var peers []raftstore.Peer
	for _, name := range []string{"a", "b", "c"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		configs = append(configs, raftstore.Config{Dir: t.TempDir(), Name: name, Listener: listener})
		peers = append(peers, raftstore.Peer{Name: name, Address: listener.Addr().String()})
	}
	type run struct {
		store    *raftstore.Store
		canceled <-chan struct{}
	}
	runs := make(chan run, 100)
	for _, cfg := range configs {
		cfg.Servers = peers
		store, err := raftstore.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = store.Close() })
		// This controller ignores the loss of leadership, which must not affect other watchers.
		start(t, WhileLeader(store, Service{Run: Loop(func(context.Context) { <-t.Context().Done() })}))
		start(t, WhileLeader(store, Service{Run: Loop(func(ctx context.Context) {
			runs <- run{store, ctx.Done()}
			<-ctx.Done()
		})}))
	}

	first := receive(t, runs, "the controller to start")
	receive(t, first.store.LeaderChanges(), "the failover loop's notification of the election")
	for attempt := 1; first.store.IsLeader(); attempt++ {
		if err := first.store.TransferLeadership(); attempt == 100 {
			t.Fatalf("cannot transfer leadership: %v", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	receive(t, first.canceled, "the controller to be canceled")
	receive(t, first.store.LeaderChanges(), "the failover loop's notification of the transfer")
	receive(t, runs, "the controller to start on the next leader")
}

func receive[T any](t *testing.T, c <-chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(30 * time.Second):
		t.Fatalf("timed out waiting for %s", what)
	}
	return value
}
