package instance

import (
	"testing"

	"github.com/pgctl/pgctl/provision/postgres/control"
)

func TestStarvationExcusesLivenessForALimitedTime(t *testing.T) {
	var p prober
	starved := control.Health{Starved: true, Disk: true}
	if p.evaluate(control.Health{Disk: true}) == nil {
		t.Error("an instance that is stuck passed")
	}
	for range 2 {
		for n := range maxStarvedChecks {
			if err := p.evaluate(starved); err != nil {
				t.Fatalf("check %d of a starved instance: %v", n, err)
			}
		}
		if p.evaluate(starved) == nil {
			t.Error("starvation is excused without a limit")
		}
		if err := p.evaluate(control.Health{Session: true, Disk: true}); err != nil {
			t.Error(err)
		}
	}
}
