package poolers

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
)

// healthyView returns the view from the primary's host a. Standby c is in its data center, standby b is not.
func healthyView() *view {
	v := &view{
		leadership: model.Leadership{Epoch: 1, Phase: model.Steady, Primary: "a", Rule: model.SyncRule{Primary: "a"}},
		hosts: map[string]model.Host{
			"a": {Name: "a", DataCenter: "x"}, "b": {Name: "b", DataCenter: "y"}, "c": {Name: "c", DataCenter: "x"},
		},
	}
	v.self = v.hosts["a"]
	for _, name := range []string{"a", "b", "c"} {
		id := model.Incarnation(name)
		v.instances = append(v.instances,
			model.Instance{Name: name, Host: name, Incarnation: id, Desired: model.DesiredRunning})
		v.live = append(v.live, api.LiveStatus{Incarnation: id, Role: api.RoleStandby, Open: true})
	}
	v.live[0].Role = api.RolePrimary
	return v
}

func TestRoute(t *testing.T) {
	const primary, replica = model.ServicePooler, model.ServiceReplicaPooler
	for _, test := range []struct {
		name    string
		service model.Service
		edit    func(*view)
		want    string
		ready   bool
	}{
		{"healthy", primary, func(*view) {}, "a", true},
		{"promoting", primary, func(v *view) {
			v.leadership.Phase = model.Promoting
			v.leadership.Primary = "b"
		}, "a", false},
		{"not open yet", primary, func(v *view) { v.leadership.Primary = "b" }, "b", false},
		{"restart not yet reported", primary, func(v *view) { v.instances[0].Restart++ }, "a", false},
		{"same data center", replica, func(*view) {}, "c", true},
		{"own host", replica, func(v *view) { v.self = v.hosts["b"] }, "b", true},
		{"silent standby", replica, func(v *view) { v.live[2].AgeMs = 5000 }, "b", true},
		{"noLoadBalance", replica, func(v *view) {
			v.cluster.Spec.Tags = map[string]model.Tags{"c": {NoLoadBalance: true}}
		}, "b", true},
		{"no standby", replica, func(v *view) { v.live = v.live[:1] }, "a", true},
		{"no server reachable", replica, func(v *view) { v.live = nil }, "b", false},
	} {
		v := healthyView()
		test.edit(v)
		if got, ready := v.route(test.service, "b"); got.Name != test.want || ready != test.ready {
			t.Errorf("%s: route = %s, %t; want %s, %t", test.name, got.Name, ready, test.want, test.ready)
		}
	}
}

func TestPauseEnds(t *testing.T) {
	p := pause{Before: node.Disruptions{Epoch: 1}, Until: time.Minute}
	for _, test := range []struct {
		name        string
		epoch       model.Epoch
		now         time.Duration
		ready, want bool
	}{
		{"draining", 1, 0, true, false},
		{"never began", 1, p.Until, true, true},
		{"under way", 2, p.Until, false, false},
		{"finished", 2, 0, true, true},
		{"stuck", 2, p.Until + maxOutage, false, true},
	} {
		v := healthyView()
		v.leadership.Epoch = test.epoch
		if got := p.over(v, test.ready, test.now); got != test.want {
			t.Errorf("%s: over = %t", test.name, got)
		}
	}
}

func TestPauseOutlastsRestartOfStandbyInCutover(t *testing.T) {
	p := pause{Before: node.Disruptions{Epoch: 1}, Until: time.Minute}
	v := healthyView()
	v.cluster.Status.Migration = &model.Migration{Phase: model.MigrationFenced}
	v.cluster.Status.Migration.Cutover.Epoch = 1
	v.instances[1].Restart++
	if p.over(v, true, 0) {
		t.Error("clients are sent to the fenced primary")
	}
	v.leadership.Epoch++
	if !p.over(v, true, 0) {
		t.Error("the cutover delays a failover")
	}
}
