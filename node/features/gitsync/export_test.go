package gitsync

import (
	"context"

	"golang.org/x/time/rate"
)

// Checker returns a function that checks a source without a team once, and remembers what one Raft leader
// would.
func (s *Syncer) Checker(name string) func(context.Context) error {
	var known map[string]*progress
	return func(ctx context.Context) error {
		_, known = earliest(s.Store.State(), "", known)
		return s.check(ctx, name, known[name], rate.NewLimiter(rate.Inf, 0))
	}
}
