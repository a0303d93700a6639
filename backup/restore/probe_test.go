package restore

import (
	"math"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		ctx := t.Context()
		pg := pgtest.Start(t, pgtest.Options{Version: version, Superuser: config.AgentRole})
		log := pg.CreateProbes()
		pg.SQL("create extension amcheck schema public")
		s := &server{dir: pg.Dir}
		p := replayer{Postgres: Postgres{Bin: version.Bin}, workspace: workspace{report: func(datacopy.Progress) {}}}

		check(t, s.detach(ctx, PostRestore{Port: 5433}))
		must(p.checkDatabases(ctx, s, "", nil))
		must(p.amcheck(ctx, s, nil))
		schema := pg.SQL("select extnamespace::regnamespace from pg_extension where extname = 'amcheck'")
		if schema != "pg_catalog" {
			t.Errorf("pg_amcheck has called functions in schema %s", schema)
		}

		conn := must(s.session(ctx, "postgres"))
		if empty := must(renewDerived(ctx, conn, math.MaxInt64)); len(empty) > 0 {
			t.Errorf("%q were not refreshed", empty)
		}
		check(t, conn.Close(ctx))

		if places := pgtest.CheckProbes(t, log()); !slices.Contains(places, "refresh") {
			t.Errorf("only %q have run", places)
		}
	})
}
