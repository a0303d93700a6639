package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestDiskFaultIsTheFirstProblem(t *testing.T) {
	stalled := model.DiskFault{State: model.DiskStalled}
	failed := model.DiskFault{State: model.DiskFailed}
	for name, c := range map[string]struct {
		host     string
		fault    model.DiskFault
		silent   []int
		electing bool
		want     api.Level
	}{
		"primary": {host: "db1", fault: model.DiskFault{State: model.DiskStalled, Instance: "shop-1"}, want: api.LevelDown},

		"only its daemon": {host: "db1", fault: stalled, want: api.LevelDegraded},
		"former primary":  {host: "db1", fault: failed, silent: []int{1}, electing: true, want: api.LevelDown},
		"standby":         {host: "db2", fault: failed, silent: []int{2}, want: api.LevelDegraded},
	} {
		v := healthtest.Healthy(3)
		v.DiskFaults = map[string]model.DiskFaults{c.host: {c.fault}}
		healthtest.StopHeartbeats(&v, c.silent...)
		if c.electing {
			healthtest.Recruit(&v)
		}

		status := healthtest.Status(t, v)
		if status.Health != c.want || string(status.Problems[0].Code) != "disk-"+string(c.fault.State) {
			t.Errorf("%s: %s with %+v", name, status.Health, status.Problems)
		}
		for _, p := range status.Problems {
			if strings.HasPrefix(p.Hint, "start host") {
				t.Errorf("%s: the fix is to %s", name, p.Hint)
			}
		}
	}
}

func TestRaftDiskConcernsOnlyTheInstancesOfASilentDaemon(t *testing.T) {
	v := healthtest.Healthy(3)
	v.DiskFaults = map[string]model.DiskFaults{"db2": {{State: model.DiskStalled, Raft: true}}}
	if status := healthtest.Status(t, v); len(status.Problems) > 0 {
		t.Errorf("stalled: %+v", status.Problems)
	}

	v.DiskFaults["db2"][0].State = model.DiskFailed
	healthtest.StopHeartbeats(&v, 2)
	if p := healthtest.Status(t, v).Problems; len(p) == 0 || p[0].Message != "the Raft disk of host db2 has failed" {
		t.Errorf("failed: %+v", p)
	}
}
