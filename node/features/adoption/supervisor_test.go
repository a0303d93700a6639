package adoption

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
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

func TestWhenAStartEndsWithoutAHost(t *testing.T) {
	members := []model.Member{{Host: "db1", Incarnation: "primary"}, {Host: "db2", Incarnation: "standby"}}
	change := &model.OwnerChange{Step: model.StepStart, Members: members}
	for _, c := range []struct {
		primaryHost     model.HostState
		standby         api.RunState
		age             time.Duration
		goesOn, givesUp bool
	}{
		{primaryHost: model.HostUp, standby: api.StateRunning},
		{primaryHost: model.HostUnreachable, standby: api.StateRunning, goesOn: true},
		{primaryHost: model.HostUnreachable, standby: api.StateStarting},
		{primaryHost: model.HostUp, standby: api.StateRunning, age: 3 * startTimeout, givesUp: true},
	} {
		hosts := map[string]ha.HostStatus{"db1": {State: c.primaryHost}, "db2": {State: model.HostUp}}
		live := []api.LiveStatus{{Incarnation: "standby", State: c.standby}}
		problem, isDue := judgeStart(change, hosts, live, c.age)
		if (isDue && problem == "") != c.goesOn || (isDue && problem != "") != c.givesUp {
			t.Errorf("%+v: got %q, %v", c, problem, isDue)
		}
	}
}

func TestWhenAnInstanceHasStartedClosed(t *testing.T) {
	for _, c := range []struct {
		report       ha.Report
		openErr      error
		waits, fails bool
	}{
		{waits: true},
		{openErr: node.ErrVolumePending, waits: true},
		{openErr: fs.ErrPermission, fails: true},
		{report: ha.Report{State: ha.Down, Failure: "PostgreSQL exited"}, fails: true},
		{report: ha.Report{State: ha.Running, IncarnationLost: "required WAL has been removed"}, fails: true},
		{report: ha.Report{State: ha.Running}, waits: true},
		{report: ha.Report{State: ha.Running, Upstream: "pgctl.aaaaaaaa@1"}},
		{report: ha.Report{State: ha.Running, Primary: true}, waits: true},
		{report: ha.Report{State: ha.Running, Primary: true, Confirmed: &ha.Confirmation{}}},
	} {
		missing, failure := judgeClosedStart(&c.report, c.openErr, false)
		if (missing != "") != c.waits || (failure != nil) != c.fails {
			t.Errorf("%+v: got %q, %v", c, missing, failure)
		}
	}
}
