package adoption

import (
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// adopted returns a healthy cluster on db1 to db3 that came from Patroni.
func adopted() health.View {
	v := healthtest.Healthy(3, healthRules())
	v.Leadership.SystemID = "7"
	v.Cluster.Status.FormerOwner = &model.FormerOwner{Scope: "old", SystemID: "7", Members: []model.Member{
		{Host: "db1", DataDir: "/one", Incarnation: "replaced", Checkpoint: 100},
		{Host: "db2", DataDir: "/two"},
		{Host: "db3", DataDir: "/three"},
	}}
	return v
}

func planOf(v health.View, asPlain bool) api.ReleasePlan {
	var instances []model.Instance
	for _, i := range v.Instances {
		instances = append(instances, *i)
	}
	return planRelease(v.Cluster, v.Leadership, instances, v.Live, asPlain)
}

func TestReleaseReturnsTodaysInstancesToTheirFormerPaths(t *testing.T) {
	v := adopted()
	v.Leadership.Primary = healthtest.Incarnation(3)
	v.Live[0].Streaming = true

	want := []model.Member{
		{Host: "db3", DataDir: "/three", Instance: "shop-3", Incarnation: healthtest.Incarnation(3)},
		{Host: "db1", DataDir: "/one", Instance: "shop-1", Incarnation: healthtest.Incarnation(1)},
		{Host: "db2", DataDir: "/two", Instance: "shop-2", Incarnation: healthtest.Incarnation(2)},
	}
	if plan := planOf(v, false); plan.Scope != "old" || plan.Refusals != nil || !reflect.DeepEqual(plan.Members, want) {
		t.Errorf("got %+v, want the members %+v", plan, want)
	}
	if plan := planOf(v, true); plan.Scope != "" || plan.Members[0].DataDir != "" {
		t.Errorf("a plain release goes back to Patroni: %+v", plan)
	}
}

func TestPlanOfUpgradeNamesTheEndOfTheWayBack(t *testing.T) {
	current := adopted().Cluster
	wanted := *current
	p := &feature.Plan{Current: current, Wanted: &wanted}
	if got := warnOfUpgrade(p); got != nil {
		t.Errorf("without an upgrade: %q", got)
	}

	wanted.Spec.Version++
	if warnOfUpgrade(p) == nil {
		t.Error("the plan of an upgrade has no warning")
	}
}

func TestReleaseNeedsASettledCluster(t *testing.T) {
	for name, change := range map[string]func(*health.View){
		"deleted":        func(v *health.View) { v.Cluster.Deleted = &model.Deletion{} },
		"scaled to zero": func(v *health.View) { v.Cluster.Spec.Instances = 0 },
		"election":       healthtest.Recruit,
		"migration":      func(v *health.View) { v.Cluster.Status.Migration = &model.Migration{} },
		"managed in git": func(v *health.View) { v.Cluster.Source = "git:main" },
		"closed primary": func(v *health.View) { v.Live[0].Open = false },
		"silent standby": func(v *health.View) { healthtest.StopHeartbeats(v, 2) },
		"not streaming":  func(v *health.View) { v.Live[1].Streaming = false },
		"lagging":        func(v *health.View) { v.Live[1].Lagging = true },
		"being rebuilt":  func(v *health.View) { v.Instances[1].Incarnation = "newcopy1" },
		"leaving":        func(v *health.View) { v.Instances[1].Desired = model.DesiredRemoved },
	} {
		v := adopted()
		change(&v)
		for _, asPlain := range []bool{false, true} {
			if got := planOf(v, asPlain).Refusals; len(got) != 1 {
				t.Errorf("%s, plain %v: got %q, want one refusal", name, asPlain, got)
			}
		}
	}
}

func TestClusterThatPatroniWouldNotRecognizeLeavesOnlyAsPlain(t *testing.T) {
	for name, change := range map[string]func(*health.View){
		"upgraded": func(v *health.View) { v.Leadership.SystemID = "8" },
		"moved":    func(v *health.View) { v.Instances[2].Host = "db4" },
	} {
		v := adopted()
		change(&v)
		if toPatroni, asPlain := planOf(v, false).Refusals, planOf(v, true).Refusals; toPatroni == nil || asPlain != nil {
			t.Errorf("%s: the refusals are %q, and as plain %q", name, toPatroni, asPlain)
		}
	}
}

func TestStoppedInstancesAreNoOutageDuringARelease(t *testing.T) {
	v := adopted()
	healthtest.Stop(&v)
	for step, want := range map[model.OwnerChangeStep]api.Level{
		model.StepCheck:    api.LevelDown, // it should still serve
		model.StepShutDown: api.LevelDegraded,
	} {
		v.Cluster.Status.OwnerChange = &model.OwnerChange{Kind: model.OpRelease, Step: step}
		if got := healthtest.Status(t, v); got.Health != want {
			t.Errorf("%s: got %+v, want %s", step, got.Problems, want)
		}
	}
}
