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

// postgresVersions tracks the PostgreSQL versions installed on the host.
type postgresVersions struct {
	globs []string // patterns of bin directories

	mu       sync.Mutex
	versions []model.PostgresVersion
}

// run rescans every minute until ctx is canceled. A hung file system blocks run, but not list.
func (p *postgresVersions) run(ctx context.Context) {
	for clock.Sleep(ctx, time.Minute) == nil {
		p.scan(ctx)
	}
}

// scan updates the list. It keeps a known version whose binary exists but cannot be run at the moment, as happens
// during a package upgrade or under memory pressure.
func (p *postgresVersions) scan(ctx context.Context) {
	found := control.Discover(ctx, p.globs)
	for _, old := range p.list() {
		if slices.ContainsFunc(found, func(v model.PostgresVersion) bool { return v.Major == old.Major }) {
			continue
		}
		if _, err := os.Stat(filepath.Join(old.Bin, "postgres")); err == nil {
			found = append(found, old)
		}
	}
	slices.SortFunc(found, func(a, b model.PostgresVersion) int { return a.Major - b.Major })
	p.mu.Lock()
	defer p.mu.Unlock()
	p.versions = found
}

// list returns the result of the last scan, oldest version first. The caller must not modify it.
func (p *postgresVersions) list() []model.PostgresVersion {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.versions
}
