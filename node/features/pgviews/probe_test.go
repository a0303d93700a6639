package pgviews

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		server, pg := pgtest.StartForAgent(t, pgtest.Options{
			Version: version, Name: "shop-0", Settings: []string{"shared_preload_libraries=pg_stat_statements"},
		})
		log := server.CreateProbes()

		if exists, err := ensureExtension(t.Context(), pg); err != nil || !exists {
			t.Errorf("got %t, %v", exists, err)
		}
		pgtest.CheckProbes(t, log())
	})
}
