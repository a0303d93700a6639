package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// A member's slot is reported by instance name, any other slot by its own name.
func TestHealthNamesVacuumBlocker(t *testing.T) {
	v := healthtest.Healthy(3)
	for slot, want := range map[string]string{
		"cdc": "replication slot cdc", v.Live[1].Incarnation.Slot(): "kept for shop-2",
	} {
		v.Live[0].VacuumBlocker = slot
		got := healthtest.Status(t, v)
		text := describe(got.Problems)
		if got.Health != api.LevelDegraded || !strings.Contains(text, "VACUUM cannot remove dead rows") ||
			!strings.Contains(text, want) {
			t.Errorf("%s, without %q: %s", got.Health, want, text)
		}
	}
}
