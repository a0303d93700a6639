package control_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// LoginBlocker names a setting exactly if it makes logins fail.
func TestLoginBlocker(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	a := c.node(1)
	a.conf.Open = true
	c.startPrimary(a)
	a.must(a.sql(c.ctx, "create role ann login password 'x'"))
	for _, step := range []struct{ sql, want string }{
		{"alter role all set session_preload_libraries = plpgsql, '$libdir/plpgsql.so'", ""},
		{"alter role all set session_preload_libraries = plpgsql, gone", `"gone"; it is set by ALTER ROLE`},
		{"alter role all reset all", ""},
		{"alter role ann set session_preload_libraries = '/no/where'", "role ann in all databases"},
		{"alter role ann reset all", ""},
	} {
		a.must(a.sql(c.ctx, step.sql))
		got, err := a.LoginBlocker(c.ctx)
		conn, loginErr := a.connect("ann", "x")
		if loginErr == nil {
			a.must(conn.Close(c.ctx))
		}
		if err != nil || !strings.Contains(got, step.want) || (got == "") != (loginErr == nil) {
			t.Errorf("%s: LoginBlocker = %q, %v; login: %v", step.sql, got, err, loginErr)
		}
	}
	a.conf.Parameters["session_preload_libraries"] = "gone"
	a.apply()
	if got, err := a.LoginBlocker(c.ctx); err != nil || !strings.Contains(got, "set by postgresql.conf") {
		t.Errorf("in a file: LoginBlocker = %q, %v", got, err)
	}
}
