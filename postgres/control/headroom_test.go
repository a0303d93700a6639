package control_test

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/sync"
)

// fillConnections connects until PostgreSQL refuses, and returns how many it admitted.
func fillConnections(t *testing.T, dsn string) int {
	t.Helper()
	for n := 0; ; n++ {
		conn, err := pgx.Connect(t.Context(), dsn)
		if session.IsTooManyConnections(err) {
			return n
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
}

// Headroom finds a limit exhausted exactly when PostgreSQL refuses a client, and the agent gets in regardless.
func TestExhaustedConnections(t *testing.T) {
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			s, handle := pgtest.StartForAgent(t, pgtest.Options{
				Version: v, Name: "full", Settings: []string{"max_connections=12", "max_wal_senders=4"},
			})
			pg, err := control.New(handle.Options)
			if err != nil {
				t.Fatal(err)
			}
			defer pg.Close()
			s.SQL("create user app; create user few connection limit 2; create user boss superuser;")
			s.SQL("create database small connection limit 3")

			for _, c := range []struct {
				user, database string
				scope          model.ConnectionScope
				limit          int
			}{
				{"few", "postgres", model.ScopeRole, 2},
				{"app", "small", model.ScopeDatabase, 3},
				{"app", "postgres", model.ScopeInstance, 9},
				{"boss", "postgres", model.ScopeInstance, 9},
			} {
				eventually.True(t, "no limit is near", func() bool {
					h, err := pg.Headroom(t.Context())
					o, _ := pg.Observe(t.Context())
					return err == nil && len(h.Connections) == 0 && o.Sessions == 0
				})
				dsn := s.DSN() + " application_name=leak user=" + c.user + " dbname=" + c.database
				held := fillConnections(t, dsn)
				if c.user == "boss" { // as while the daemon is down
					_ = pg.Close()
					fillConnections(t, dsn+" replication=database")
				}

				want := model.ConnectionHolder{Role: c.user, Count: held, Idle: held, Application: "leak"}
				eventually.True(t, "the limit of "+c.user+" is exhausted", func() bool {
					h, err := pg.Headroom(t.Context())
					if err != nil || len(h.Connections) == 0 {
						return false
					}
					use := h.Connections[0]
					return use.Exhausted() && use.Scope == c.scope && use.Limit == c.limit && use.Holder == want
				})

				if _, err := pg.EnsureSenderCapacity(t.Context(), 1); err != nil {
					t.Fatal(err)
				}
				if _, err := pg.TerminateSessions(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// Without transaction IDs, every kind of rule change is confirmed, and probes and switchovers work.
func TestExhaustedTransactionIDs(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	a := c.node(1)
	a.conf.Parameters = map[string]string{"wal_level": "logical", "max_connections": "20"}
	c.startPrimary(a)
	a.must(a.sql(c.ctx, "select pg_create_logical_replication_slot('old', 'pgoutput')"))
	_, err := a.Stop(c.ctx, time.Minute)
	a.must(err)
	pgtest.SkipXIDs(t, a.Version.Bin, a.PGData())
	a.start()
	eventually.True(t, "no ID is left", func() bool { // autovacuum may free a few
		refused := control.IsOutOfXIDs(a.sql(c.ctx, pgtest.UseUpXIDsSQL))
		h, err := a.Headroom(c.ctx)
		slot := model.HorizonHolder{Kind: model.HeldBySlot, Name: "old"}
		return refused && err == nil && h.IDs.Exhausted() && h.IDs.Holder == slot
	})

	b := c.standby(2, a, 1)
	members := []string{b.Incarnation.MemberName(1)}
	joint := []model.Incarnation{b.Incarnation}
	for _, change := range []sync.Change{
		{Names: config.SyncNames(1, members), Acks: 1, Members: members, Joint: joint, FromAsync: true, Set: a.set},
		{Joint: joint, ToAsync: true, Set: a.set},
	} {
		before := a.until("run", running).End.LSN
		if probe, err := sync.Confirm(c.ctx, a, change); err != nil || probe <= before {
			t.Fatalf("%q: confirmed at %s after %s: %v", change.Names, probe, before, err)
		}
	}

	before := a.until("run", running).End.LSN
	if probe := b.ProbePrimary(c.ctx, b.Upstream("127.0.0.1", a.Port, "pgctl-probe")); probe.Written <= before {
		t.Errorf("the probe wrote nothing after %s: %+v", before, probe)
	}
	a.must(a.PrepareStop(c.ctx))
}

func TestKilledProcess(t *testing.T) {
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			c := newCluster(t, v)
			a := c.node(1)
			c.startPrimary(a)
			conn, err := a.Connect(c.ctx, "postgres")
			a.must(err)
			defer conn.Close(c.ctx)
			_, err = conn.Exec(c.ctx, "select 1\nas one")
			a.must(err)

			a.must(syscall.Kill(int(conn.PgConn().PID()), syscall.SIGKILL))
			eventually.True(t, "the log names the query", func() bool {
				killed, ok := a.KilledProcess()
				return ok && strings.Contains(killed.Name, "PID") && killed.Query == "select 1\n\tas one"
			})
		})
	}
}
