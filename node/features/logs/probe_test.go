package logs

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		server, pg := pgtest.StartForAgent(t, pgtest.Options{Version: version, Name: "shop-0"})
		log := server.CreateProbes()

		must(t, ensureTable(t.Context(), pg))
		server.SQL("select 'public.postgres_log'::regclass")
		pgtest.CheckProbes(t, log())
	})
}
