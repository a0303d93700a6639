package health_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestHealthOfCollations(t *testing.T) {
	type report = model.CollationReport
	old := report{Libraries: "libc 2.36"}
	unchecked := report{Libraries: "libc 2.41", Mismatch: true}
	clean := unchecked
	clean.Checked = true
	wrong := clean
	wrong.Rebuild = 1
	wrong.Indexes = "app.public.by_name"
	unique := wrong
	unique.Constraints = 1
	for name, c := range map[string]struct {
		primary, standby report
		problems         int
		has              string
	}{
		"unknown primary":    {report{Unknown: true}, old, 1, "not known yet"},
		"unchecked standby":  {old, unchecked, 1, "shop-2 is checking its indexes"},
		"clean standby":      {old, clean, 0, "its last check found them in order"},
		"wrong index":        {old, wrong, 1, "to rebuild: app.public.by_name"},
		"wrong unique index": {old, unique, 1, "switchover shop --to shop-2 --allow-collation-change"},
		"clean as a standby": {clean, clean, 1, "queries on primary shop-1 can miss rows"},
		"after a failover":   {unique, unique, 1, "to rebuild: app.public.by_name"},
	} {
		v := healthtest.Healthy(2)
		v.Live[0].Collations, v.Live[1].Collations = c.primary, c.standby
		s := healthtest.Status(t, v)
		if text := fmt.Sprint(s.Problems, s.Notes); len(s.Problems) != c.problems || !strings.Contains(text, c.has) {
			t.Errorf("%s: want %d problems and %q, got %s", name, c.problems, c.has, text)
		}
	}
}
