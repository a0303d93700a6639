package autovacuum

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		options := pgtest.Options{Version: version, Name: "shop-0", Settings: []string{"autovacuum_naptime=1d"}}
		server, pg := pgtest.StartForAgent(t, options)
		log := server.CreateProbes()
		server.SQL("alter table planned set (autovacuum_vacuum_insert_threshold = 0)", "--username="+pgtest.ProbeOwner)

		p := primary{server, t, pg}
		p.crash()
		r, _ := p.round()
		if places := pgtest.CheckProbes(t, log()); !slices.Contains(places, "statistics") || r.progress.Vacuumed == 0 {
			t.Errorf("only %q have run, with %+v", places, r.progress)
		}
	})
}
