// Package share divides a number of slots for short work among owners, so that none can hold them all.
package share

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// Slots admits work in the order of arrival, but keeps an owner that has its share from queuing for more. It is safe
// for concurrent use.
type Slots struct {
	all      *semaphore.Weighted
	perOwner int64

	mu     sync.Mutex
	owners map[string]*ownerSlots // only those that hold or await a slot
}

type ownerSlots struct {
	*semaphore.Weighted
	users int
}

// New returns total slots, of which one owner can hold perOwner.
func New(total, perOwner int64) *Slots {
	return &Slots{all: semaphore.NewWeighted(total), perOwner: perOwner, owners: map[string]*ownerSlots{}}
}

// Acquire waits for a slot, or returns the error of ctx. Calls of release after the first do nothing.
func (s *Slots) Acquire(ctx context.Context, owner string) (release func(), err error) {
	own := s.count(owner, +1)
	if err := own.Acquire(ctx, 1); err != nil {
		s.count(owner, -1)
		return nil, err
	}
	if err := s.all.Acquire(ctx, 1); err != nil {
		own.Release(1)
		s.count(owner, -1)
		return nil, err
	}

	return sync.OnceFunc(func() {
		s.all.Release(1)
		own.Release(1)
		s.count(owner, -1)
	}), nil
}

func (s *Slots) count(owner string, n int) *ownerSlots {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.owners[owner]
	if own == nil {
		own = &ownerSlots{Weighted: semaphore.NewWeighted(s.perOwner)}
		s.owners[owner] = own
	}

	own.users += n
	if own.users == 0 {
		delete(s.owners, owner)
	}
	return own
}
