package share

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestOwnerCannotHoldOrQueueForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(3, 2)
		admitted := make(chan func(), 20)
		ctx, cancel := context.WithCancel(t.Context())
		ask := func(owner string, n, want int) {
			t.Helper()
			before := len(admitted)
			for range n {
				go func() {
					if release, err := s.Acquire(ctx, owner); err == nil {
						admitted <- release
					}
				}()
			}
			if synctest.Wait(); len(admitted)-before != want {
				t.Fatalf("%s got %d slots, want %d", owner, len(admitted)-before, want)
			}
		}
		ask("greedy", 10, 2)
		ask("other", 1, 1)
		ask("third", 1, 0)
		release := <-admitted
		release()
		release()
		if synctest.Wait(); len(admitted) != 3 || s.all.TryAcquire(1) {
			t.Fatalf("%d slots are held", len(admitted))
		}
		cancel()
		if synctest.Wait(); s.owners["third"] == nil {
			t.Error("the slot went to the owner that had queued for more than its share")
		}
		for len(admitted) > 0 {
			(<-admitted)()
		}
		if len(s.owners) > 0 {
			t.Errorf("idle owners remain: %v", s.owners)
		}
	})
}
