package monitor

import (
	"math"
	"testing"
	"time"
)

func TestMeanUseOfCPU(t *testing.T) {
	var meter useMeter
	var cpu time.Duration
	now := time.Unix(1e9, 0)
	meter.add(cpu, now)
	run := func(span time.Duration, cores float64) {
		for range span / time.Minute {
			cpu += time.Duration(cores * float64(time.Minute))
			now = now.Add(time.Minute)
			meter.add(cpu, now)
		}
	}

	run(time.Hour, 2)
	run(3*time.Hour, 0)
	if math.Abs(meter.millicores-500) > 1 {
		t.Errorf("two cores for one hour of four are %.0f millicores", meter.millicores)
	}
	run(7*usePeriod, 0.1)
	if math.Abs(meter.millicores-100) > 1 {
		t.Errorf("a week with a tenth of a core leaves %.0f millicores", meter.millicores)
	}
}
