package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// failingManager fails to start while startError is set.
type failingManager struct {
	fakeManager
	startError string
	tries      int
}

func (s *failingManager) Do(ctx context.Context, task Task) error {
	if task.Action == ha.Confirm {
		<-ctx.Done() // no standby acknowledges
		return ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tries++
	switch {
	case task.Action != ha.Start:
		return nil
	case s.startError != "":
		return fmt.Errorf("process %d ended: %s", s.tries, s.startError)
	}
	s.observation.State = ha.Running
	s.observation.Primary = true
	return nil
}

func (s *failingManager) failWith(startError string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startError = startError
}

// Repeated start failures produce one event per reason and one on recovery. A brief failure produces none.
func TestStartFailureEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newFixture(t)
		begun := time.Now()
		manager := &failingManager{fakeManager: fakeManager{observation: Observation{PostgresStatus: ha.PostgresStatus{
			Directory: ha.ReadyDirectory, State: ha.Down, Slots: []string{"pgctl_bbbbbbbb", "pgctl_cccccccc"},
		}}}, startError: "port in use"}
		var mu sync.Mutex
		var told []string
		n := in.node
		n.Clock = func() time.Duration { return boot + time.Since(begun) }
		n.RecordEvent = func(e model.Event) {
			mu.Lock()
			defer mu.Unlock()
			told = append(told, string(e.Severity)+" "+e.Kind.String()+" "+e.Message)
		}
		n.openInstance = func(model.Instance, model.Cluster) (InstanceManager, error) { return manager, nil }
		ctx, cancel := context.WithCancel(t.Context())
		defer n.stopAgents()
		defer cancel()
		n.Store = hostStore{in.store}
		n.ensureAgent(ctx, in.store.state.instances[0], n.Store.State())
		expect := func(after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if len(told) != len(want) {
				t.Fatalf("%d events instead of %d: %q", len(told), len(want), told)
			}
			for i := range want {
				if !strings.Contains(told[i], want[i]) {
					t.Errorf("event %q does not contain %q", told[i], want[i])
				}
			}
		}
		expect(1500 * time.Millisecond)
		expect(time.Minute, "error step.failed shop-0 failed to start and will keep retrying: process")
		manager.failWith("disk full")
		expect(time.Minute, "port in use", "disk full")
		manager.failWith("")
		expect(5*time.Second, "port in use", "disk full", "info step.succeeded shop-0 was able to start after")
	})
}
