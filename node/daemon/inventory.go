package daemon

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pooler"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/system/netif"
)

// inventory tracks the PostgreSQL versions, libraries, extensions, locales and PgBouncer installed on the host, its
// subnets, and whether its guard runs.
type inventory struct {
	globs   []string        // patterns of bin directories
	changed chan struct{}   // signaled after each scan; buffered
	network bool            // report subnets
	guard   *instance.Guard // nil if it is disabled

	mu        sync.Mutex
	versions  []model.PostgresVersion
	locales   []string
	pgBouncer string // version
	subnets   []string
	closedPAM []string // see model.Host
	unguarded bool     // likewise
}

// run rescans until ctx is canceled: every minute, and within seconds of an installation, because the user is about
// to retry a refused manifest. A hung file system blocks run, but not the other methods.
func (p *inventory) run(ctx context.Context) {
	const interval = 3 * time.Second
	paths := p.watchedPaths()
	scanned := changeTimes(paths)
	age := time.Duration(0)
	guardWasMissing := p.guard.Missing()

	for clock.Sleep(ctx, interval) == nil {
		guardIsMissing := p.guard.Missing()
		p.setUnguarded(guardWasMissing && guardIsMissing) // once may be its restart
		guardWasMissing = guardIsMissing

		current := changeTimes(paths)
		age += interval
		if age >= time.Minute || !slices.Equal(current, scanned) {
			p.scan(ctx)
			paths = p.watchedPaths()
			scanned = current
			age = 0
		}
	}
}

func (p *inventory) setUnguarded(unguarded bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unguarded != unguarded {
		p.unguarded = unguarded
		p.notify()
	}
}

func (p *inventory) watchedPaths() []string {
	return slices.Concat(control.InventoryPaths(p.list()), []string{pooler.DebianPath}, host.PAMPaths)
}

// changeTimes returns Unix nanoseconds, or 0 for a missing path. A new mode counts as a change.
func changeTimes(paths []string) []int64 {
	times := make([]int64, len(paths))
	for n, path := range paths {
		if info, err := os.Stat(path); err == nil {
			times[n] = info.Sys().(*syscall.Stat_t).Ctim.Nano()
		}
	}
	return times
}

// scan updates the list. It keeps a known version whose binary exists but cannot be run at the moment, as happens
// during a package upgrade or under memory pressure.
func (p *inventory) scan(ctx context.Context) {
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

	locales := control.Locales(ctx)
	pgBouncer := pooler.Version(ctx)
	closedPAM := host.ClosedPaths(host.PAMPaths...)
	subnets, subnetsErr := netif.Subnets()

	p.mu.Lock()
	defer p.mu.Unlock()
	if pgBouncer != "" || pooler.Binary() == "" {
		p.pgBouncer = pgBouncer
	}
	if p.network && subnetsErr == nil {
		p.subnets = subnets
	}
	p.versions = found
	p.closedPAM = closedPAM
	if locales != nil {
		p.locales = locales
	}
	p.notify()
}

// notify makes the host's record be written again.
func (p *inventory) notify() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// list returns the versions of the last scan, oldest version first. The caller must not modify it.
func (p *inventory) list() []model.PostgresVersion {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.versions
}

// pgBouncerVersion returns the version of the last scan, or "" if PgBouncer is not installed.
func (p *inventory) pgBouncerVersion() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pgBouncer
}

// describe copies the results of the last scan to the record of the host. The caller must not modify its lists.
func (p *inventory) describe(host *model.Host) {
	p.mu.Lock()
	defer p.mu.Unlock()
	host.Postgres = p.versions
	host.Locales = p.locales
	host.PgBouncer = p.pgBouncer
	host.Subnets = p.subnets
	host.ClosedPAM = p.closedPAM
	host.Unguarded = p.unguarded
}
