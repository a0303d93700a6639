package control_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/postgres/upgrade"
)

// tool runs a program in bin as the instance's OS user, and returns its output.
func (n *node) tool(bin, input, name string, args ...string) string {
	n.c.t.Helper()
	cmd := pgtest.Command(n.c.t, filepath.Join(bin, name), args...)
	cmd.Stdin = strings.NewReader(input)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		n.c.t.Fatalf("%s: %v: %s", cmd, err, &stderr)
	}
	return string(out)
}

// From PostgreSQL 16 on, a dump grants memberships in the name of the bootstrap superuser.
func TestDumpsKeepMemberships(t *testing.T) {
	testscope.RareCase(t)
	t.Parallel()
	all := pgtest.Installed(t)
	oldest := all[0]
	newest := all[len(all)-1]
	if newest.Major < 16 {
		t.Skip("requires PostgreSQL 16 or later; see PGCTL_TEST_POSTGRES")
	}
	for _, v := range []model.PostgresVersion{oldest, newest} {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			n.conf.Open = true
			c.startPrimary(n)
			n.applyRoles(roles.Spec{
				Users:     map[string][]string{"postgres": nil, "clerk": nil, "staff": nil},
				Passwords: map[string]string{"postgres": "super"},
				MemberOf:  map[string][]string{"clerk": {"staff"}},
			})
			psql := func(dsn, sql string) string { return n.tool(newest.Bin, sql, "psql", "-XAtq", "-d", dsn) }
			ours := fmt.Sprintf("user=postgres password=super host=%s port=%d", n.Sockets(), n.Port)
			theirs := pgtest.Start(t, pgtest.Options{Version: newest}).DSN()
			psql(theirs, "create role readers; create role report login in role readers")

			in := n.tool(newest.Bin, "", "pg_dumpall", "--roles-only", "-d", theirs)
			psql(theirs, n.tool(v.Bin, "", "pg_dumpall", "--roles-only", "-d", ours))
			if got := psql(theirs, "select pg_has_role('clerk', 'staff', 'member')"); got != "t\n" {
				t.Errorf("membership in a dump out of pgctl: %q", got)
			}
			if v.Major >= 16 { // 15 does not know the syntax
				psql(ours, in)
				if got := psql(ours, "select pg_has_role('report', 'readers', 'member')"); got != "t\n" {
					t.Errorf("membership in a dump into pgctl: %q", got)
				}
			}

			// The output of pg_dumpall --clean tries to drop every role.
			if psql(ours, "drop role pgctl"); n.queryInt("select count(*) from pg_roles where rolname = 'pgctl'") != 1 {
				t.Error("the agent's role was dropped")
			}

			_, err := upgrade.Inspect(c.ctx, n.Connect, n.Files(), &model.Upgrade{}, nil)
			n.must(err)
			n.applyRoles(roles.Spec{Users: map[string][]string{"postgres": {"NOLOGIN"}}})
			_, err = upgrade.Inspect(c.ctx, n.Connect, n.Files(), &model.Upgrade{}, nil)
			if model.CodeOf(err) != model.CodeRefused {
				t.Errorf("upgrade check while postgres cannot log in: %v", err)
			}
		})
	}
}

func (n *node) applyRoles(spec roles.Spec) {
	n.c.t.Helper()
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)
	_, err = roles.Apply(n.c.ctx, conn, spec)
	n.must(err)
}
