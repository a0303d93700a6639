package control_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// superuser opens a session in template1 as a user's own superuser, which survives changes to pgctl's roles.
func (n *node) superuser() *pgx.Conn {
	n.c.t.Helper()
	n.must(n.sql(n.c.ctx, "create role chief superuser login password 'chief'"))
	n.conf.Open = true
	n.apply()
	n.must(n.AwaitConfigLoaded(n.c.ctx))
	first, err := n.connect("chief", "chief")
	n.must(err)
	cfg := first.Config()
	cfg.Database = "template1"
	conn, err := pgx.ConnectConfig(n.c.ctx, cfg)
	n.must(errors.Join(err, first.Close(n.c.ctx)))
	n.c.t.Cleanup(func() { _ = conn.Close(n.c.ctx) })
	return conn
}

// Whatever SQL does to pgctl's roles or to database postgres, the agent gets in and members can connect again.
func TestEnsureAccess(t *testing.T) {
	testscope.RareCase(t)
	cases := []struct {
		sql         string
		keepSession bool // the repair needs the agent's established session
		inPostgres  bool // the statement applies to database postgres
	}{
		{sql: "alter role pgctl_replication password 'of another cluster'"},
		{sql: "alter role pgctl_replication password null"},
		{sql: "revoke all on tablespace pg_global from pgctl; drop role pgctl"},
		{sql: "alter role pgctl_replication nologin"},
		{sql: "alter role pgctl_replication noreplication"},
		{sql: "alter role pgctl_replication valid until '2001-01-01'"},
		{sql: "alter role pgctl_replication connection limit 0"},
		{sql: "alter role pgctl_replication set session_preload_libraries = 'missing'"},
		{sql: "alter role pgctl_replication in database postgres set local_preload_libraries = 'missing'"},
		{sql: "alter role pgctl_replication rename to former"},
		{sql: "drop owned by pgctl_replication; drop role pgctl_replication", inPostgres: true},
		{sql: "revoke connect on database postgres from public, pgctl_replication"},
		{sql: "revoke execute on all functions in schema pg_catalog from pgctl_replication", inPostgres: true},
		{
			sql: `create function public.deny() returns event_trigger language plpgsql as 'begin raise ''no''; end';
				revoke execute on function pg_stat_file(text, boolean) from pgctl_replication;
				create event trigger deny on ddl_command_start execute function public.deny()`,
			inPostgres: true,
		},
		{sql: "alter database postgres allow_connections false"},
		{sql: "alter database postgres connection limit 0"},
		{sql: "drop database postgres (force)"},
		{sql: "alter role pgctl nologin"},
		{sql: "alter role pgctl nosuperuser"},
		{sql: "alter role pgctl nosuperuser", keepSession: true},
		{sql: "drop role pgctl_rescue"},
		{sql: "alter role pgctl nologin; alter role pgctl_rescue nologin", keepSession: true},
		{sql: "alter role pgctl rename to boss"},
	}
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			c.startPrimary(n)
			chief := n.superuser()
			for _, tc := range cases {
				n.must(n.Close()) // the previous case may have left the session with another role
				before, err := n.RolesVersion(c.ctx)
				n.must(err)
				if tc.inPostgres {
					err = n.sql(c.ctx, tc.sql)
				} else {
					_, err = chief.Exec(c.ctx, tc.sql)
				}
				if n.must(err); !tc.keepSession {
					n.must(n.Close())
				}
				after, err := n.RolesVersion(c.ctx)
				n.must(err)
				repaired, err := n.EnsureAccess(c.ctx, password)
				if err != nil || len(repaired) == 0 || after == before {
					t.Fatalf("%s: repaired %q, %v; version %v, was %v", tc.sql, repaired, err, after, before)
				}
				if again, err := n.EnsureAccess(c.ctx, password); err != nil || len(again) > 0 {
					t.Fatalf("%s: the second call repaired %q, %v", tc.sql, again, err)
				}
				n.checkAccess(tc.sql)
			}
		})
	}
}

// checkAccess checks that the agent has its own role, and that a member can probe, stream and rewind.
func (n *node) checkAccess(after string) {
	t := n.c.t
	t.Helper()
	const sql = `select count(*) from pg_authid where rolname = 'pgctl_replication' and rolreplication
		and has_function_privilege(oid, 'pg_stat_file(text, boolean)', 'execute') and session_user = 'pgctl'`
	if n.queryInt(sql) != 1 {
		t.Errorf("%s: the roles are still wrong", after)
	}
	if p := n.ProbePrimary(n.c.ctx, n.Upstream("127.0.0.1", n.Port, "pgctl-probe")); p.Written == 0 {
		t.Errorf("%s: probe %+v", after, p)
	}
}

// A standby that has replayed a lockout can still be promoted, and then repairs the roles. It needs either the rescue
// role or its established session.
func TestPromoteWithAgentLockedOut(t *testing.T) {
	for _, locked := range [][]string{{"pgctl"}, {"pgctl", "pgctl_rescue"}} {
		t.Run(strings.Join(locked, "+"), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, pgtest.Oldest(t))
			a := c.node(1)
			c.startPrimary(a)
			b := c.standby(2, a, 1)
			sql := "alter role pgctl_replication password 'other'"
			for _, role := range locked {
				sql += "; alter role " + role + " nologin"
			}
			a.must(a.sql(c.ctx, sql))
			end, err := a.FlushedProbe(c.ctx)
			a.must(err)
			b.until("replay the lockout", func(o control.Observation) bool { return o.Replay >= end })
			if a.must(a.KillAll(c.ctx)); len(locked) == 1 {
				b.must(b.Close())
			}
			if repaired, err := b.EnsureAccess(c.ctx, password); err != nil || len(repaired) > 0 {
				t.Fatalf("a standby repaired %q, %v", repaired, err)
			}
			b.must(b.AwaitConfigLoaded(c.ctx))
			b.must(b.Promote(c.ctx, 2))
			if repaired, err := b.EnsureAccess(c.ctx, password); err != nil || len(repaired) != len(locked)+1 {
				t.Fatalf("repaired %q, %v", repaired, err)
			}
			b.checkAccess("promotion")
		})
	}
}

func TestAwaitConfigThatIsReplaced(t *testing.T) {
	t.Parallel()
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(1)
	c.startPrimary(n)
	n.conf.Parameters = map[string]string{"work_mem": "5MB"}
	_, err := n.WriteFiles(c.ctx, n.files())
	n.must(err)
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()
	loaded := make(chan error, 1)
	go func() { loaded <- n.AwaitConfigLoaded(ctx) }()
	select {
	case err := <-loaded:
		t.Fatalf("the wait ended without a reload: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	n.conf.Parameters["work_mem"] = "6MB"
	n.apply()
	n.must(<-loaded)
}
