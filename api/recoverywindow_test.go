package api

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestWindowsAreRounded(t *testing.T) {
	start := time.Date(2026, 3, 1, 1, 0, 8, 123456789, time.UTC)
	lasting := func(d time.Duration) []model.RecoveryWindow {
		return []model.RecoveryWindow{{Start: model.RecoveryPoint{Time: start}, End: model.RecoveryPoint{Time: start.Add(d)}}}
	}
	for want, windows := range map[string][]model.RecoveryWindow{
		"09Z to 18Z":                     WithFirstSecond(lasting(10 * time.Second)),
		"09Z to 09Z":                     WithFirstSecond(lasting(0)),
		"08.2Z to 08.6Z":                 lasting(time.Second / 2),
		"08.123456789Z to 08.123456789Z": lasting(0),
	} {
		if got := strings.ReplaceAll(DescribeWindows(windows), "2026-03-01T01:00:", ""); got != "restorable from "+want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
