package prewarm

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// A fixture has three tables of tableBytes in a tablespace on a disk. Queries use all of hot and one row of partly,
// while only a backup has read idle.
type fixture struct {
	*testing.T
	server *pgtest.Server
	pg     *control.Handle
	dir    dataDir
	tables map[string]segment
}

const tableBytes = 300 * pgdata.PageSize

func TestScanAndLoad(t *testing.T) {
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			f := newFixture(t, v)
			hot := f.checkScan()
			f.checkScanWithoutBuffers()

			for _, blocks := range hot { // the catalogs may be on a tmpfs, where they are always cached
				for file := range blocks {
					if file != f.tables["hot"] && file != f.tables["partly"] {
						delete(blocks, file)
					}
				}
			}
			f.checkLoadIntoSmallMemory(hot)
			f.checkLoadIntoBuffers(hot)
		})
	}
}

func newFixture(t *testing.T, v model.PostgresVersion) fixture {
	f := fixture{T: t, tables: map[string]segment{}}
	location, err := os.MkdirTemp("/var/tmp", "pgctl")
	f.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(location) })
	pgtest.Chown(t, location)

	options := pgtest.Options{Version: v, Name: "warm", Settings: []string{"autovacuum=off", "shared_buffers=32MB"}}
	f.server, f.pg = pgtest.StartForAgent(t, options)
	f.server.SQL("create tablespace disk location '" + location + "'")
	f.dir = openDataDir(f.pg)
	for _, name := range []string{"hot", "partly", "idle"} {
		f.server.SQL("create table " + name + " (filler char(1900)) tablespace disk")
		f.server.SQL("insert into " + name + " select '' from generate_series(1, 1200)")
		path := f.server.SQL("select pg_relation_filepath('" + name + "')")
		f.tables[name], _ = parseSegment(path)
	}
	f.server.SQL("vacuum freeze hot, partly, idle")

	f.restart()
	f.server.SQL("select count(*) from hot; select count(*) from hot; select from partly where ctid = '(7,1)'")
	f.evict("hot")
	return f
}

func (f fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f fixture) restart() {
	f.server.Stop()
	f.server.Start()
}

func (f fixture) connect() *pgx.Conn {
	conn, err := connect(f.Context(), f.pg, "postgres")
	f.must(err)
	f.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (f fixture) evict(table string) {
	file, err := os.Open(f.dir.path(f.tables[table]))
	f.must(err)
	defer file.Close()

	f.must(file.Sync())
	f.must(unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
	if f.cached(table) > 0 {
		f.Skip("requires /var/tmp on a disk")
	}
}

func (f fixture) cached(table string) int64 {
	_, cached := f.dir.examine(f.tables[table], spans{{0, pgdata.SegmentPages}})
	return cached.bytes()
}

func (f fixture) scan(conn *pgx.Conn) hotSet {
	k := keeper{host: &host{Env: feature.Env{Log: slog.New(slog.NewTextHandler(f.Output(), nil))}}}
	hot, err := k.scan(f.Context(), conn, f.dir)
	f.must(err)
	return hot
}

func (f fixture) expectTiers(hot hotSet, table string, want [tiers]int64) {
	f.Helper()
	for tier, blocks := range hot {
		if got := blocks[f.tables[table]].bytes(); got != want[tier] {
			f.Errorf("tier %d has %d bytes of %s, want %d", tier, got, table, want[tier])
		}
	}
}

func (f fixture) load(hot hotSet, b budget) plan {
	l := loader{pg: f.pg, dir: f.dir, lacksExtension: map[uint32]time.Duration{}}
	l.pace = func(context.Context, int64, int64) error { return nil }
	p := newPlan(f.Context(), f.dir, hot, b)
	f.must(l.fillCache(f.Context(), p.reads, 1<<30))
	f.must(l.fillBuffers(f.Context(), p.buffered))
	return p
}

func (f fixture) checkScan() hotSet {
	const objectsSQL = "select (select count(*) from pg_proc), (select count(*) from pg_namespace)"
	before := f.server.SQL(objectsSQL)
	hot := f.scan(f.connect())
	if after := f.server.SQL(objectsSQL); after != before {
		f.Errorf("the scan has changed the numbers of functions and schemas from %s to %s", before, after)
	}

	f.expectTiers(hot, "hot", [tiers]int64{tableBytes, tableBytes, 0})
	f.expectTiers(hot, "partly", [tiers]int64{0, pgdata.PageSize, tableBytes})
	f.expectTiers(hot, "idle", [tiers]int64{})
	return hot
}

func (f fixture) checkScanWithoutBuffers() {
	conn := f.connect()
	_, err := conn.Exec(f.Context(), "set default_transaction_read_only = on")
	f.must(err)
	f.expectTiers(f.scan(conn), "partly", [tiers]int64{0, 0, tableBytes})
}

func (f fixture) checkLoadIntoSmallMemory(hot hotSet) {
	f.restart()
	f.evict("partly")

	p := f.load(hot, budget{share: tableBytes})
	if !p.limited || f.cached("hot") != tableBytes || f.cached("partly") != 0 {
		f.Errorf("limited %v; %d bytes of hot and %d of partly", p.limited, f.cached("hot"), f.cached("partly"))
	}
}

// With pg_prewarm, shared buffers are filled too. A table that is locked, as by replay, or dropped is left out.
func (f fixture) checkLoadIntoBuffers(hot hotSet) {
	f.server.SQL("create schema tools; create extension pg_prewarm schema tools")
	locker := f.connect()
	_, err := locker.Exec(f.Context(), "begin; lock public.hot")
	f.must(err)

	f.load(hot, budget{share: 1 << 30})
	now := f.scan(f.connect())
	f.expectTiers(now, "hot", [tiers]int64{})
	f.expectTiers(now, "partly", [tiers]int64{0, pgdata.PageSize, tableBytes})

	_, err = locker.Exec(f.Context(), "rollback")
	f.must(err)
	f.server.SQL("drop table partly")
	if p := f.load(hot, budget{share: 1 << 30}); len(p.reads) > 0 {
		f.Errorf("a warm instance reads %v", p.reads)
	}
	f.expectTiers(f.scan(f.connect()), "hot", [tiers]int64{0, tableBytes, tableBytes})
}
