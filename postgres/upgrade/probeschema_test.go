package upgrade

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestProbeSchema(t *testing.T) {
	s := start15(t)
	log := s.CreateProbes()
	s.SQL("create function parsed() returns watched[] language sql as $$ select '{1}'::public.watched[] $$",
		"--username="+pgtest.ProbeOwner)
	examine := func() {
		start := len(log())
		hazards(t, s, pgtest.Newest(t).Major)
		inv, err := readInventory(t.Context(), connectTo(s), inventory{})
		must(t, err)
		wantNames(t, inv.unread)
		must(t, Analyze(t.Context(), connectTo(s), s.Version.Major))

		places := pgtest.CheckProbes(t, log()[start:])
		if !slices.Contains(places, "statistics") || !slices.Contains(places, "domain") {
			t.Errorf("on %d, only %q have run", s.Version.Major, places)
		}
	}

	examine()
	switchTo(s, pgtest.Newest(t), mustPass(t, s, pgtest.Newest(t)))
	examine()
}
