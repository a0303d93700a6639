package gitsync

import (
	"context"

	"golang.org/x/time/rate"
)

// Checker returns a function that checks a source once, and remembers what one Raft leader would.
func (s *Syncer) Checker(name string) func(context.Context) error {
	p := &progress{}
	return func(ctx context.Context) error { return s.check(ctx, name, p, rate.NewLimiter(rate.Inf, 0)) }
}
