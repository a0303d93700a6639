package pubsub

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/source"
)

// link is a publisher and its subscriber.
type link struct {
	*testing.T
	from, to         *pgtest.Server
	fromConn, toConn *pgx.Conn
	declared         []string // nil if the test creates the publication
	trustOwners      bool
	progress         Progress
	comparison       Comparison
}

func newLink(t *testing.T, version model.PostgresVersion, settings ...string) *link {
	t.Parallel()
	settings = append(settings, "wal_level=logical", "wal_retrieve_retry_interval=200ms")
	l := &link{T: t}
	l.from = pgtest.Start(t, pgtest.Options{Version: version, Settings: settings, TCP: true})
	l.to = pgtest.Start(t, pgtest.Options{Version: version, Settings: settings})
	l.from.SQL("create role " + reader + " login replication")
	l.fromConn = l.connect(l.from)
	l.toConn = l.connect(l.to)
	return l
}

func onEachVersion(t *testing.T, test func(*link)) {
	for _, version := range pgtest.Versions(t) {
		t.Run(fmt.Sprint(version.Major), func(t *testing.T) { test(newLink(t, version)) })
	}
}

func (l *link) connect(s *pgtest.Server) *pgx.Conn {
	settings, err := pgx.ParseConfig(s.DSN())
	if err != nil {
		l.Fatal(err)
	}
	conn, err := session.Open(l.Context(), settings, session.Job())
	if err != nil {
		l.Fatal(err)
	}
	return conn
}

func (l *link) both(sql string) {
	l.from.SQL(sql)
	l.to.SQL(sql)
}

func (l *link) subscription() Subscription {
	return Subscription{Name: "sub", Major: l.to.Version.Major, TrustOwners: l.trustOwners, From: Publisher{
		Addresses: []model.Address{{Host: "127.0.0.1", Port: l.from.Port}},
		Login:     source.Login{User: reader, SSLMode: "disable"},
		Database:  "postgres", Publication: "feed", Slot: "pgctlsub_test", Declared: l.declared,
	}}
}

// pass reconciles both sides, and describes their states.
func (l *link) pass() (states string) {
	ctx := l.Context()
	if l.declared != nil {
		_, err := Publish(ctx, l.fromConn, "feed", model.Publication{Database: "postgres", Tables: l.declared})
		states = fmt.Sprintln("publication:", err)
	}

	s := l.subscription()
	if existing, _ := List(ctx, l.toConn); len(existing) > 0 {
		s.Existing = &existing[0]
	}
	sample, _, err := s.Apply(ctx, l.toConn)
	if err != nil {
		return states + err.Error()
	}
	state, reason := l.progress.Update(sample, 0)
	return fmt.Sprint(states, "subscription: ", state, " ", reason)
}

const active = "subscription: active"

func (l *link) await(texts ...string) {
	l.Helper()
	eventually.NoError(l, "the states are reported", func() error {
		states := l.pass()
		for _, text := range texts {
			if !strings.Contains(states, text) {
				time.Sleep(100 * time.Millisecond) // leaves the CPU to the workers
				return fmt.Errorf("%q is not in:\n%s", text, states)
			}
		}
		return nil
	})
}

func (l *link) awaitSame(table string) {
	l.Helper()
	query := "select t::text from " + table + " t order by 1"
	want := l.from.SQL(query)
	eventually.True(l, "the subscriber has the rows of "+table, func() bool { return l.to.SQL(query) == want })
}

const farServer = "create foreign data wrapper nowhere; create server far foreign data wrapper nowhere;"

func TestInheritanceChildren(t *testing.T) {
	onEachVersion(t, func(l *link) {
		l.both("create table reading (n int primary key); create table child (primary key (n)) inherits (reading)")
		l.from.SQL("insert into child select generate_series(1, 100)")
		l.declared = []string{"public.reading"}
		l.await(active)
		l.from.SQL("insert into child values (101)")
		l.awaitSame("reading")

		l.from.SQL("create table later () inherits (child); insert into later values (102)")
		l.await("public.later is left out", "lacks table public.later")
		l.from.SQL("update reading set n = -n; alter table later add primary key (n)")
		l.await("public.later does not exist in the subscriber")
		l.to.SQL("create unlogged table later (primary key (n)) inherits (child)")
		l.await("unlogged in the subscriber")
		l.to.SQL("alter table later set logged")
		l.await(active)
		l.awaitSame("reading")

		l.from.SQL(farServer + `create foreign table remote () inherits (reading) server far;
			create unlogged table fast (primary key (n)) inherits (reading)`)
		l.await("public.remote is left out", "public.fast is left out", "remote is unlogged or foreign", "fast is unlogged")
		l.from.SQL("drop foreign table remote; drop table fast, later")
		l.await("publication: <nil>", active)

		l.declared = append(l.declared, "public.absent")
		l.await("lacks table public.absent")
	})
}

func TestPartitions(t *testing.T) {
	onEachVersion(t, func(l *link) {
		const create = "create table part (like reading including all);"
		const fill = "insert into part values (2);"
		const attach = "alter table reading attach partition part for values in (2);"
		l.from.SQL("create table reading (n int primary key) partition by list (n);" + create + fill + attach)
		l.to.SQL("create table reading (n int primary key)")
		l.declared = []string{"public.reading"}
		l.await(active)

		for _, c := range [][2]string{
			{create + attach + fill, active},
			{"begin;" + create + attach + fill + "commit", active},
			{"begin; create table part partition of reading default;" + fill + "commit", active},
			{create + fill + attach, "public.part had rows before"},
			{"begin;" + create + fill + attach + "commit", "public.part had rows before"},
			{"create unlogged table part partition of reading default;" + fill, "public.part is unlogged"},
		} {
			l.from.SQL("delete from reading; drop table part;" + c[0])
			l.await(c[1])
			if c[1] == active {
				l.awaitSame("reading")
			}
		}
		l.from.SQL("alter table part set logged")
		l.await("public.part had rows before")
	})
}

func TestOutsidePublicationLacksTables(t *testing.T) {
	onEachVersion(t, func(l *link) {
		l.both(`create table reading (n int); create table tree (n int) partition by list (n);
			create table leaf partition of tree for values in (1)`)
		l.from.SQL("create publication feed for table reading, tree; grant pg_read_all_data to " + reader)
		l.await(active)

		l.from.SQL(farServer + `create table child () inherits (reading);
			create foreign table remote partition of tree default server far`)
		l.to.SQL("create table remote partition of tree default")
		l.await("lacks table public.child", "public.remote is unlogged or foreign")
	})
}

func TestHypertable(t *testing.T) {
	testscope.RareCase(t)
	l := newLink(t, pgtest.WithExtensions(t, 17, "timescaledb"),
		"shared_preload_libraries=timescaledb", "timescaledb.license=apache", "timescaledb.telemetry_level=off")
	l.both("create table reading (n int primary key)")
	l.from.SQL("create extension timescaledb; select create_hypertable('reading', by_range('n', 100))")
	l.to.SQL("create schema _timescaledb_internal")
	l.declared = []string{"public.reading"}
	l.await(active)

	for n := 1; n <= 2; n++ {
		chunk := fmt.Sprintf("_timescaledb_internal._hyper_1_%d_chunk", n)
		l.from.SQL(fmt.Sprintf("insert into reading values (%d00); update reading set n = n + 1", n))
		l.await(chunk + " does not exist in the subscriber")
		l.to.SQL("create table " + chunk + " (primary key (n)) inherits (reading)")
		l.await(active)
		l.awaitSame("reading")
	}
}

// With REPLICA IDENTITY FULL, the worker takes the first row that is equal, such as 1.0 for 1.00.
func TestRowsWithoutExactEquality(t *testing.T) {
	onEachVersion(t, func(l *link) {
		for table, columns := range map[string]string{
			"exact": "v numeric(9, 2), a text[], b varchar, c timestamptz", "keyed": "v numeric, id serial primary key",
			"scaled": "v numeric", "spans": "v interval", "documents": "v json",
		} {
			l.both(fmt.Sprintf("create table %s (%s); alter table %[1]s replica identity full", table, columns))
			l.from.SQL("insert into " + table + " values ('1.0'), ('1.00')")
			l.declared = append(l.declared, "public."+table)
		}
		l.await(active)
		l.from.SQL("update exact set v = 2; delete from keyed where id = 2")
		l.awaitSame("exact")
		l.awaitSame("keyed")
		l.await(active)

		l.from.SQL("delete from scaled where v::text = '1.00'; delete from spans; delete from documents")
		l.await("wrong row of table public.scaled, since column v", "table public.spans", "table public.documents")
	})
}

func TestSettingsOfTheSubscriber(t *testing.T) {
	onEachVersion(t, func(l *link) {
		const insert = "insert into item (a, x) values (array[null, 'a'], 'no document')"
		l.both("create table item (n serial primary key, a text[], x xml)")
		l.to.SQL("alter database postgres set array_nulls = off; alter database postgres set xmloption = document")
		l.from.SQL(insert)
		l.declared = []string{"public.item"}
		l.await(active)
		l.from.SQL(insert)
		l.awaitSame("item")

		// Nothing overrides the worker's empty search_path.
		l.to.SQL(`create function base() returns bool return true;
			create function derived() returns bool language sql as 'select base()'; alter table item add check (derived())`)
		l.from.SQL(insert)
		l.await("fails to apply changes")
		l.to.SQL("alter function derived set search_path = public")
		l.awaitSame("item")
	})
}

func TestRowFilterAndToastedValues(t *testing.T) {
	onEachVersion(t, func(l *link) {
		l.both("create table item (n int primary key, body text); alter table item alter body set storage external")
		l.from.SQL(`insert into item values (-1, repeat('x', 9000)), (-2, repeat('y', 9000));
			create publication feed for table item where (n > 0); grant select on item to ` + reader)
		l.await(active)

		l.from.SQL("update item set n = 1 where n = -1")
		l.await("public.item into the row filter")
		l.from.SQL("alter table item replica identity full; update item set n = 2 where n = -2")
		l.await(active)
		l.awaitSame("(select * from item where n = 2)")

		l.declared = []string{"public.item"}
		l.await("undeclared row filter")
	})
}
