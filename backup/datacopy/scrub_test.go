package datacopy

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// scrub scrubs s against peer.
func scrub(t *testing.T, s, peer *pgtest.Server) Findings {
	t.Helper()
	found, err := Scrub{
		Dir:      s.Data,
		Conninfo: strings.TrimSuffix(s.DSN(), " dbname=postgres"),
		Peers:    []Peer{{Name: "peer", Conninfo: peer.DSN()}},
		Progress: func(int64, int64) {},
	}.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func wantIntact(t *testing.T, s, peer *pgtest.Server) {
	t.Helper()
	if f := scrub(t, s, peer); f.Damage != "" || f.Dispute != "" || len(f.Compared) != 1 {
		t.Errorf("the healthy instance: %+v", f)
	}
}

// flush has both instances write all their pages.
func flush(t *testing.T, primary, standby *pgtest.Server) {
	t.Helper()
	primary.SQL("checkpoint")
	awaitReplay(t, primary, standby)
	standby.SQL("checkpoint")
}

func readData(t *testing.T, s *pgtest.Server, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(s.Data, name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// replace gives a file another content, or removes it for nil, and returns the function that undoes that.
func replace(t *testing.T, s *pgtest.Server, name string, content []byte) (undo func()) {
	t.Helper()
	path := filepath.Join(s.Data, name)
	write := func(content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		pgtest.Chown(t, path)
	}

	original := readData(t, s, name)
	if content != nil {
		write(content)
	} else if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	return func() { write(original) }
}

func TestScrubFindsAbsentAndStaleData(t *testing.T) {
	gone := func(_, _ []byte) []byte { return nil }
	oldPage := func(now, old []byte) []byte {
		return slices.Concat(now[:pgdata.PageSize], old[pgdata.PageSize:2*pgdata.PageSize], now[2*pgdata.PageSize:])
	}
	blankPage := func(now, _ []byte) []byte { return oldPage(now, make([]byte, len(now))) }
	cases := []struct {
		file   string
		damage func(now, old []byte) []byte
		want   string
	}{
		{"item", gone, "of public.item in database postgres is missing"},
		{"item_pkey", func(_, _ []byte) []byte { return []byte{} }, "of public.item_pkey in database postgres is empty"},
		{"item", func(now, _ []byte) []byte { return now[:3*pgdata.PageSize] }, "is missing, but peer has it"},
		{"item", blankPage, "(public.item in database postgres) is blank"},
		{"item", oldPage, "is older than on peer"},
		{"item_pkey", oldPage, "is older than on peer"},
		{"hidden", gone, "(in database closed) is missing"},
		{"version", gone, "PG_VERSION of database closed is missing"},
	}

	for _, version := range pgtest.Versions(t) {
		primary, standby := startPair(t, version)
		primary.SQL(`create table item (n int primary key) tablespace space;
			insert into item select generate_series(1, 3000); create database closed strategy file_copy`)
		paths := map[string]string{
			"item":      primary.SQL("select pg_relation_filepath('item')"),
			"item_pkey": primary.SQL("select pg_relation_filepath('item_pkey')"),
			"hidden":    primary.SQL("create table t as select 1; select pg_relation_filepath('t')", "--dbname=closed"),
		}
		paths["version"] = filepath.Dir(paths["hidden"]) + "/PG_VERSION"
		primary.SQL("alter database closed allow_connections false")

		flush(t, primary, standby)
		old := map[string][]byte{}
		for _, name := range paths {
			old[name] = readData(t, primary, name)
		}
		primary.SQL("delete from item where n % 10 = 0; vacuum (index_cleanup on) item")
		flush(t, primary, standby)

		for _, c := range cases {
			for role, pair := range map[string][2]*pgtest.Server{"primary": {primary, standby}, "standby": {standby, primary}} {
				t.Run(fmt.Sprint(version.Major, " ", role, " ", c.file, " ", c.want), func(t *testing.T) {
					name := paths[c.file]
					defer replace(t, pair[0], name, c.damage(readData(t, pair[0], name), old[name]))()
					if f := scrub(t, pair[0], pair[1]); !strings.Contains(f.Damage, c.want) {
						t.Errorf("the damaged instance: %+v", f)
					}
					wantIntact(t, pair[1], pair[0])
				})
			}
		}
	}
}

// The standby gets back a file from before a truncation. That looks just like a primary whose file was cut off.
func TestScrubBlamesNeitherForLostTruncation(t *testing.T) {
	primary, standby := startPair(t, pgtest.Oldest(t))
	name := primary.SQL("create table item as select generate_series(1, 3000) n; select pg_relation_filepath('item')")
	flush(t, primary, standby)
	old := readData(t, standby, name)

	for _, change := range []string{"delete from item; vacuum item", "insert into item values (1)"} {
		primary.SQL(change)
		flush(t, primary, standby)
		undo := replace(t, standby, name, old)
		if f := scrub(t, primary, standby); f.Damage != "" || !strings.Contains(f.Dispute, "public.item") {
			t.Errorf("after %s: %+v", change, f)
		}
		undo()
	}
}

func TestCatalogFindsMissingSegment(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{})
	name := filepath.Join(s.Data, s.SQL("create table item (n int); select pg_relation_filepath('item')"))
	writeFiles(t, "/", map[string]string{name + ".2": string(zeroPage[:])})
	if err := os.Truncate(name, pgdata.SegmentPages*pgdata.PageSize); err != nil {
		t.Fatal(err)
	}
	if damage, err := CheckCatalog(t.Context(), s.DSN()); !strings.Contains(damage, ".1 of public.item") || err != nil {
		t.Errorf("CheckCatalog = %q, %v", damage, err)
	}
}

// churn repeats statements until ctx ends.
func churn(ctx context.Context, t *testing.T, s *pgtest.Server, script string) {
	conn, err := pgx.Connect(ctx, s.DSN())
	for err == nil {
		for sql := range strings.SplitSeq(script, ";") {
			if err == nil {
				_, err = conn.Exec(ctx, sql)
			}
		}
	}
	if ctx.Err() == nil {
		t.Error(err)
	}
}

func TestScrubSparesBusyInstances(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		primary, standby := startPair(t, version)
		primary.SQL("create table queue (n int primary key); create database moving strategy file_copy")

		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for _, script := range []string{
			`insert into queue select generate_series(1, 5000); checkpoint; select from queue where n < 0;
				delete from queue; vacuum queue; select pg_sleep(0.05)`,
			`create table t as select point(n, n) p from generate_series(1, 3000) n; create index on t using gist (p)
				with (buffering = on); create unlogged table u as table t; create index on u using gist (p);
				create temporary table v as table t; create sequence s; select nextval('s'); checkpoint; vacuum full t;
				alter table t set tablespace space; truncate t; drop table t, u, v; drop sequence s; select pg_sleep(0.05)`,
			`alter database moving set tablespace space; create database d strategy file_copy template template0;
				select pg_sleep(0.2); alter database moving set tablespace pg_default; drop database d; select pg_sleep(0.2)`,
		} {
			wg.Go(func() { churn(ctx, t, primary, script) })
		}

		for range 3 {
			wantIntact(t, primary, standby)
			wantIntact(t, standby, primary)
		}
		stop()
		wg.Wait()
	}
}

func TestScrubSparesInstancesThatAreApart(t *testing.T) {
	testscope.RareCase(t)
	primary, standby := startPair(t, pgtest.Oldest(t))
	primary.SQL(`create table cut as select generate_series(1, 3000) n; create table dropped as table cut;
		create table changed as table cut; create table orphan as table cut`)
	flush(t, primary, standby)

	// A crash leaves files that no catalog names, and an admin may delete them on one side.
	orphan := readData(t, primary, primary.SQL("select pg_relation_filepath('orphan')"))
	name := filepath.Join(standby.Data, "base/5/99999")
	writeFiles(t, "/", map[string]string{name: string(orphan)})
	pgtest.Chown(t, name)

	standby.SQL("select pg_wal_replay_pause()")
	primary.SQL("drop table dropped; update changed set n = 0; create table new as table cut")
	wantIntact(t, standby, primary)
	wantIntact(t, primary, standby)

	standby.SQL("select pg_wal_replay_resume()")
	flush(t, primary, standby)
	standby.SQL("select pg_promote()")
	primary.SQL("delete from cut; vacuum cut")
	if f := scrub(t, primary, standby); f.Damage != "" || f.Dispute != "" || !strings.Contains(f.Unchecked, "timeline") {
		t.Errorf("against another timeline: %+v", f)
	}
}

// A delayed standby still has the pages that VACUUM has cut off on the primary.
func TestScrubSparesTruncationBeforeReplay(t *testing.T) {
	testscope.RareCase(t)
	primary, standby := startPair(t, pgtest.Oldest(t))
	primary.SQL("create table cut as select generate_series(1, 3000) n")
	flush(t, primary, standby)

	standby.SQL("select pg_wal_replay_pause()")
	primary.SQL("delete from cut where n > 1000; vacuum cut; insert into cut select generate_series(1, 500)")
	if f := scrub(t, primary, standby); f.Damage != "" || f.Dispute != "" || !strings.Contains(f.Unchecked, "replayed") {
		t.Errorf("%+v", f)
	}
}

// Replay leaves other command IDs, and hint bits are not replicated.
func TestContentIgnoresWhatInstancesNeedNotShare(t *testing.T) {
	primary, standby := startPair(t, pgtest.Oldest(t))
	name := primary.SQL(`begin; create table item (n int); insert into item select generate_series(1, 100); commit;
		select from item where n < 0; select pg_relation_filepath('item')`)
	flush(t, primary, standby)

	pages := [2][]byte{readData(t, primary, name), readData(t, standby, name)}
	a, _ := versionOf(pages[0])
	b, ok := versionOf(pages[1])
	if bytes.Equal(pages[0][pgdata.PageHeaderSize:], pages[1][pgdata.PageHeaderSize:]) || !ok || a.content != b.content {
		t.Errorf("the versions are %v and %v, or the pages are equal", a, b)
	}
}

func FuzzPageVersion(f *testing.F) {
	header := make([]byte, pgdata.PageHeaderSize+itemSize)
	binary.NativeEndian.PutUint16(header[lowerOffset:], pgdata.PageHeaderSize+itemSize)
	binary.NativeEndian.PutUint16(header[upperOffset:], 8000)
	binary.NativeEndian.PutUint16(header[specialOffset:], pgdata.PageSize)
	binary.NativeEndian.PutUint32(header[pgdata.PageHeaderSize:], 8000|itemNormal|100<<17)
	f.Add(header)
	f.Fuzz(func(_ *testing.T, start []byte) {
		page := make([]byte, pgdata.PageSize)
		copy(page, start)
		versionOf(page)
		versionOf(start)
	})
}
