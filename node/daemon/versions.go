package daemon

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// installed are the PostgreSQL versions of this host. They are looked for again now and then: one may have been installed,
// and one that is being upgraded, or a host that is short of memory, does not run a program for a moment.
type installed struct {
	globs []string

	mu  sync.Mutex
	all []model.PostgresVersion
}

// watch looks again each minute until ctx ends. Where their disk hangs it hangs, too.
func (i *installed) watch(ctx context.Context) {
	for clock.Sleep(ctx, time.Minute) == nil {
		i.look(ctx)
	}
}

// look looks again. What is still there, and cannot be run now, stays as it was known.
func (i *installed) look(ctx context.Context) {
	found := control.Discover(ctx, i.globs)
	for _, old := range i.known() {
		if slices.ContainsFunc(found, func(v model.PostgresVersion) bool { return v.Major == old.Major }) {
			continue
		}
		if _, err := os.Stat(filepath.Join(old.Bin, "postgres")); err == nil {
			found = append(found, old)
		}
	}
	slices.SortFunc(found, func(a, b model.PostgresVersion) int { return a.Major - b.Major })
	i.mu.Lock()
	defer i.mu.Unlock()
	i.all = found
}

// known are those of the last look.
func (i *installed) known() []model.PostgresVersion {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.all
}
