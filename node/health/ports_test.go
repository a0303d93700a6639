package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestUnreachablePortOfStandby(t *testing.T) {
	v := healthtest.Healthy(3)
	v.Live[2].PortError = "no answer"
	v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]

	got := healthtest.Status(t, v)
	if got.Health != api.LevelDegraded || len(got.Problems) != 1 || got.Problems[0].Code != "standby-port-unreachable" {
		t.Errorf("%s: %s", got.Health, describe(got.Problems))
	}
}

// A switchover is the remedy only while a standby streams.
func TestUnreachablePortOfPrimary(t *testing.T) {
	v := healthtest.Healthy(2)
	v.Live[0].PortError = "no answer"
	check := func(command, text string) {
		t.Helper()
		got := healthtest.Status(t, v)
		if got.Health != api.LevelDown || got.Problems[0].Code != "primary-port-unreachable" ||
			got.Problems[0].Command != command || !strings.Contains(describe(got.Problems), text) {
			t.Errorf("%s: %+v", got.Health, got.Problems)
		}
	}
	check("pgctl switchover shop", "firewall of host db1")

	v.Live[1].Streaming = false
	v.Live[1].Activity = "WAL replay is 57s behind"
	v.Live[1].UpstreamError = "connection timed out"
	check("", "connection timed out")

	v.Leadership.Phase = model.Promoting
	v.Leadership.Primary = v.Live[1].Incarnation
	v.Live[0].State = api.StateStopped
	check("", "firewall of host db1")
}
