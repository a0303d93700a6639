package adoption

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/ha"
)

func hostsUp(names string) map[string]ha.HostStatus {
	hosts := map[string]ha.HostStatus{}
	for name := range strings.FieldsSeq(names) {
		hosts[name] = ha.HostStatus{State: model.HostUp}
	}
	return hosts
}

func TestWhenAStepWaitsInVain(t *testing.T) {
	members := adopted().Cluster.Status.FormerOwner.Members
	for _, c := range []struct {
		step     model.OwnerChangeStep
		up, done string
		want     bool
	}{
		{step: model.StepPause, up: "db1 db2 db3"},
		{step: model.StepPause, up: "db1 db2", want: true},
		{step: model.StepPause, up: "db1 db2", done: "db3"},
		{step: model.StepStopStandbys, up: "db2 db3"},         // the primary's host has nothing to do
		{step: model.StepMoveOut, up: "db1 db2", done: "db1"}, // there is no way back, and db2 is at work
		{step: model.StepMoveOut, up: "db1 db2", done: "db1 db2", want: true},
	} {
		change := &model.OwnerChange{Step: c.step, Members: members, Done: strings.Fields(c.done)}
		if _, got := awaitedHosts(change, hostsUp(c.up)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestWhenFailoverResumesAfterAnAdoption(t *testing.T) {
	members := []model.Member{{Host: "db1", Incarnation: "primary"}, {Host: "db2", Incarnation: "standby"}}
	cluster := model.Cluster{Status: model.Status{
		OwnerChange: &model.OwnerChange{Step: model.StepStart, Members: members},
	}}
	for _, c := range []struct {
		open model.Incarnation
		host model.HostState
		age  time.Duration
		want bool
	}{
		{open: "standby", host: model.HostUp},
		{open: "primary", host: model.HostUp, want: true},
		{open: "standby", host: model.HostUp, age: 2 * startTimeout, want: true},
		{open: "standby", host: model.HostUnreachable, want: true},
	} {
		s := supervisor{Env: feature.Env{
			LiveStatus: func(string) []api.LiveStatus { return []api.LiveStatus{{Incarnation: c.open, Open: true}} },
			HostStatus: func() map[string]ha.HostStatus { return map[string]ha.HostStatus{"db1": {State: c.host}} },
		}}
		if _, got := s.judge(t.Context(), nil, &cluster, c.age); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
