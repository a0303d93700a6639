package health_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// grow makes the cluster one whose standbys have just been added, and are being copied.
func grow(v *health.View) {
	v.Leadership.Rule.Acks = 0
	v.Leadership.Rule.Standbys = nil
	for n := 1; n < len(v.Instances); n++ {
		v.Instances[n].Added = v.Now
		v.Live[n].State = api.StateCreating
		v.Live[n].Streaming = false
	}
}

func TestChangeIsActivityUntilItIsStuck(t *testing.T) {
	const (
		healthy  = api.LevelHealthy
		degraded = api.LevelDegraded
	)
	for name, test := range map[string]struct {
		change       func(*health.View)
		atOnce, late api.Level
	}{
		"reload": {func(v *health.View) { v.Cluster.Revision++ }, healthy, degraded},
		"restart for a parameter": {func(v *health.View) {
			v.Live[1].PendingRestart = []string{"shared_buffers"}
		}, healthy, degraded},
		"scaling down": {func(v *health.View) { v.Cluster.Spec.Instances = 1 }, healthy, degraded},
		"removal": {func(v *health.View) {
			v.Cluster.Spec.Instances = 2
			v.Instances[2].Desired = model.DesiredRemoved
			v.Live = v.Live[:2]
		}, healthy, degraded},
		"placement": {func(v *health.View) { v.Cluster.Spec.Instances = 5 }, healthy, degraded},
		"no host": {func(v *health.View) {
			v.Cluster.Spec.Instances = 5
			v.Unplaced = "no host has room"
		}, degraded, degraded},
		"before the first report": {func(v *health.View) {
			grow(v)
			v.Live = v.Live[:1]
		}, healthy, degraded},
		"copy": {grow, healthy, healthy},
		"failed copy": {func(v *health.View) {
			grow(v)
			v.Live[1].LastError = "no pg_hba.conf entry"
		}, healthy, degraded},
		"copy on a lost host": {func(v *health.View) {
			grow(v)
			healthtest.StopHeartbeats(v, 2)
		}, degraded, degraded},
		"copy beside an old standby that has left the sync rule": {func(v *health.View) {
			grow(v)
			v.Instances[1].Added = time.Time{}
		}, degraded, degraded},
		"fault of an old standby": {func(v *health.View) { v.Live[1].Streaming = false }, degraded, degraded},
	} {
		for age, want := range map[time.Duration]api.Level{time.Second: test.atOnce, time.Hour: test.late} {
			v := healthtest.Healthy(3)
			v.Now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
			v.Cluster.Status.Changed = v.Now
			test.change(&v)
			v.Now = v.Now.Add(age)

			got := healthtest.Status(t, v)
			outstanding, _ := got.Outstanding(false)
			if got.Health != want || got.Settled() || outstanding == "" {
				t.Errorf("%s, after %s: got %+v", name, age, got)
			}
		}
	}
}

// The store is read before the heartbeats, and a switchover can begin in between.
func TestStandbyAheadOfTheViewIsNoProblem(t *testing.T) {
	v := healthtest.Healthy(3)
	v.Live[2].Streaming = false
	v.Live[2].Epoch = v.Leadership.Epoch + 1

	if got := healthtest.Status(t, v); got.Health != api.LevelHealthy {
		t.Errorf("got %+v", got)
	}
}

func TestHintInACauseStaysApart(t *testing.T) {
	v := healthtest.Healthy(2)
	v.Cluster.Spec.Instances = 3
	v.Unplaced = model.Message(model.Errorf(model.CodeUnavailable, "no host has room").WithHint("add one"))

	if got := healthtest.Status(t, v).Problems; len(got) != 1 || got[0].Reason != "no host has room; add one" {
		t.Errorf("got %s", describe(got))
	}
}
