package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestPace(t *testing.T) {
	type agent struct {
		ha.InstanceView
		seen           ha.Observation
		healthCheckAge time.Duration
	}
	asStandby := func(a *agent) {
		a.Self.Incarnation = "bbbbbbbb"
		a.seen.Primary = false
		a.seen.Receiver = "pgctl.bbbbbbbb@2"
	}
	stop := func(a *agent) { a.seen.State = ha.Down }
	cutOff := func(a *agent) { a.StoreAge = time.Second }

	for name, c := range map[string]struct {
		changes []func(*agent)
		want    ha.Pace
	}{
		"primary":          {nil, ha.Calm},
		"standby":          {[]func(*agent){asStandby}, ha.Calm},
		"standby, cut off": {[]func(*agent){asStandby, cutOff}, ha.Calm},
		"primary, cut off": {[]func(*agent){cutOff}, ha.Suspicious},
		"standby cluster":  {[]func(*agent){asStandby, func(a *agent) { a.Leadership.Phase = model.Following }}, ha.Calm},
		"no receiver":      {[]func(*agent){asStandby, func(a *agent) { a.seen.Receiver = "" }}, ha.Suspicious},
		"no sender":        {[]func(*agent){func(a *agent) { a.seen.Senders = nil }}, ha.Suspicious},
		"unknown sender":   {[]func(*agent){func(a *agent) { a.seen.SenderStarting = true }}, ha.Suspicious},
		"commit waits":     {[]func(*agent){func(a *agent) { a.seen.CommitWait = time.Second }}, ha.Suspicious},
		"no health check":  {[]func(*agent){func(a *agent) { a.healthCheckAge = 2 * time.Second }}, ha.Suspicious},
		"lease":            {[]func(*agent){func(a *agent) { a.Leadership.Mode = model.Lease }}, ha.Suspicious},
		"election":         {[]func(*agent){func(a *agent) { a.Leadership.Phase = model.Recruiting }}, ha.Suspicious},
		"down":             {[]func(*agent){stop}, ha.Suspicious},
		"meant to be down": {[]func(*agent){stop, func(a *agent) { a.Self.Desired = model.DesiredStopped }}, ha.Stopped},
	} {
		var a agent
		a.Self.Incarnation = "aaaaaaaa"
		a.Leadership = model.Leadership{Phase: model.Steady, Epoch: 2, Mode: model.Quorum, Serving: true, Primary: "aaaaaaaa"}
		a.Leadership.Rule.Standbys = []model.Incarnation{"bbbbbbbb"}
		a.seen.PostgresStatus = ha.PostgresStatus{State: ha.Running, Primary: true, Open: true}
		a.seen.Senders = []ha.WALSender{{Incarnation: "bbbbbbbb", Epoch: 2, Streaming: true}}
		for _, change := range c.changes {
			change(&a)
		}

		var tracker ha.PaceTracker
		tracker.Suspect(time.Minute)
		if got := tracker.Update(&a.InstanceView, &a.seen, a.healthCheckAge, time.Minute+time.Second); got != ha.Suspicious {
			t.Errorf("%s: the pace is %d right after a suspicion", name, got)
		}
		if got := tracker.Update(&a.InstanceView, &a.seen, a.healthCheckAge, time.Hour); got != c.want {
			t.Errorf("%s: the pace is %d, want %d", name, got, c.want)
		}
	}
}

func TestNeedsLogin(t *testing.T) {
	const self = "aaaaaaaa"
	steady := model.Leadership{Phase: model.Steady, Primary: self}
	following := model.Leadership{Phase: model.Steady, Primary: "bbbbbbbb"}
	election := model.Leadership{Phase: model.Recruiting}
	primary := ha.Observation{PostgresStatus: ha.PostgresStatus{Primary: true}}
	waiting := ha.Observation{PostgresStatus: ha.PostgresStatus{Primary: true, CommitWait: ha.CheckInterval}}
	silent := ha.Observation{Unresponsive: true}
	overloaded := ha.LoginCause{Overloaded: true, SinceLast: ha.CheckInterval}
	later := ha.LoginCause{Overloaded: true, SinceLast: ha.LoginInterval / 2}

	for name, c := range map[string]struct {
		o     ha.Observation
		l     model.Leadership
		cause ha.LoginCause
		want  bool
	}{
		"healthy primary":               {primary, steady, ha.LoginCause{}, false},
		"healthy primary, when due":     {primary, steady, ha.LoginCause{Due: true, Overloaded: true}, true},
		"waiting commit":                {waiting, steady, ha.LoginCause{}, true},
		"waiting commit, overloaded":    {waiting, steady, overloaded, false},
		"silent primary, overloaded":    {silent, steady, overloaded, false},
		"silent primary, after a while": {silent, steady, later, true},
		"silent standby":                {silent, following, ha.LoginCause{Due: true}, false},
		"silent in an election":         {silent, election, overloaded, true},
		"primary in an election":        {primary, election, overloaded, true},
	} {
		if got := ha.NeedsLogin(self, &c.o, &c.l, c.cause); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
