package fsm

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestRolloutsShareWorkers(t *testing.T) {
	m := newTestFSM(t)
	m.must(putCluster("a"), putCluster("b"), PutSetting{Key: SettingWorkers, Value: "1"})
	start := func(cluster string) Command {
		now := m.state().Maintenance()
		return PutRollout{Rollout: now.Rollout(cluster, model.WorkRestart).Start(testTime), Workers: now.Workers}
	}
	stale := start("a")
	m.must(start("a"))
	wantError(t, m.do(stale), model.CodeConflict, "")
	wantError(t, m.do(start("b")), model.CodeConflict, "")

	m.must(EndRollout{Cluster: "a", Work: model.WorkRestart, Failure: "no"}, start("b"))
	if r, _ := m.state().Rollout("a", model.WorkRestart); r.Running || r.Failure != "no" || r.FailedAt.IsZero() {
		t.Errorf("failed rollout: %+v", r)
	}
	m.must(DeleteCluster{Name: "a"}, EndRollout{Cluster: "b", Work: model.WorkRestart})
	if left := m.state().Maintenance().Rollouts; len(left) > 0 {
		t.Errorf("rollouts remain: %+v", left)
	}
}

func TestRestartsTakeTurnsOnHosts(t *testing.T) {
	m := newTestFSM(t)
	for host, cores := range map[string]int64{"small": 1, "large": 4} {
		m.must(PutHost{Host: model.Host{Name: host, Capacity: &model.Capacity{CPU: 1000 * cores}}})
	}
	for cluster, host := range map[string]string{"a": "small", "b": "small", "c": "large", "d": "large", "e": "large"} {
		m.must(putCluster(cluster), SetInstances{Cluster: cluster, Put: []model.Instance{{
			Name: cluster + "-0", Cluster: cluster, Host: host, Incarnation: "aaaaaaaa", Desired: model.DesiredRunning,
		}}})
	}

	start := func(cluster string) {
		m.must(PutRollout{Rollout: m.state().Maintenance().Rollout(cluster, model.WorkRestart).Start(testTime)})
	}
	want := func(when string, causes model.RestartCauses, now time.Time, waiting string) {
		t.Helper()
		got := ""
		for c := range m.state().Clusters() {
			if m.state().Maintenance().RestartWait(&c, causes, now) != nil {
				got += c.Name
			}
		}
		if got != waiting {
			t.Errorf("%s: %q wait, want %q", when, got, waiting)
		}
	}

	upgrade := model.RestartCauses{Upgrade: true}
	start("a")
	start("c")
	want("one on each host", upgrade, testTime, "b")
	start("d")
	want("two on four cores", upgrade, testTime, "be")
	want("an operator's request", model.RestartCauses{Requested: true}, testTime, "")
	want("behind stalled restarts", upgrade, testTime.Add(5*time.Minute), "")
	m.must(EndRollout{Cluster: "a", Work: model.WorkRestart})
	want("after the first", upgrade, testTime, "e")
}
