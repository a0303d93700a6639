package prewarm

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		f := fixture{T: t}
		f.server, f.pg = pgtest.StartForAgent(t, pgtest.Options{Version: version, Name: "warm"})
		f.dir = openDataDir(f.pg)
		log := f.server.CreateProbes()
		f.server.SQL("create extension pg_prewarm schema public")

		hot := f.scan(f.connect())
		f.restart()
		if p := f.load(hot, budget{share: 1 << 30}); len(p.buffered) == 0 {
			t.Error("nothing was loaded into shared buffers")
		}
		pgtest.CheckProbes(t, log())
	})
}
