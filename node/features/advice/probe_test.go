package advice

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		s := startServer(t, version)
		log := s.server.CreateProbes()
		s.server.SQL("create index twin on planned ((id + who('index'))) where id > who('plan')",
			"--username="+pgtest.ProbeOwner)

		if out := s.advise(0); len(out.Unchecked) > 0 || !strings.Contains(fmt.Sprint(out.Advice), "twin") {
			t.Errorf("got %+v", out)
		}
		pgtest.CheckProbes(t, log())
	})
}
