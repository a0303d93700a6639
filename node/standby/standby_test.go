package standby

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

const (
	a model.Incarnation = "aaaaaaaa"
	b model.Incarnation = "bbbbbbbb"
	c model.Incarnation = "cccccccc"
)

func at(lsn model.LSN) model.Position { return model.Position{Timeline: 4, LSN: lsn} }

// healthy returns a standby cluster in which a leads, and c lags.
func healthy() View {
	v := View{Source: model.Standby{Hosts: "old"}}
	v.Spec = ha.Spec{Acks: 1, Instances: 3, Mode: model.Quorum}
	v.Leadership = ha.NewLeadership("shop", model.Quorum, a)
	v.Leadership.Phase = model.Following
	v.Leadership.Serving = true
	v.Leadership.SystemID = "1"
	for i, incarnation := range []model.Incarnation{a, b, c} {
		name := string(incarnation[:1])
		v.Members = append(v.Members, ha.Member{Instance: name, Incarnation: incarnation, Report: ha.Report{
			Incarnation: incarnation, SystemID: "1", State: ha.Running, Open: true, Epoch: 1, Upstream: followerName(a),
			End: at([]model.LSN{900, 900, 800}[i]),
		}})
	}
	v.Members[0].Report.Upstream = "pgctl-a"
	return v
}

func loseLeaderHost(v *View) {
	v.Members[0].Age = time.Minute
	v.Members[1].Report.Upstream = ""
	v.Members[2].Report.Upstream = ""
}

func promise(m *ha.Member, epoch model.Epoch) {
	m.Report.Upstream = ""
	m.Report.Promise = &ha.Promise{Epoch: epoch, Position: m.Report.End}
}

func TestDecide(t *testing.T) {
	for name, test := range map[string]struct {
		change  func(*View)
		leader  model.Incarnation // if it changes
		replace []model.Incarnation
	}{
		"healthy":                 {change: func(*View) {}},
		"only the daemon is down": {change: func(v *View) { v.Members[0].Age = time.Minute }},
		"host lost":               {change: loseLeaderHost, leader: b},
		"paused":                  {change: func(v *View) { loseLeaderHost(v); v.Leadership.Paused = true }},
		"noFailover": {change: func(v *View) {
			loseLeaderHost(v)
			v.Members[1].Tags.NoFailover = true
		}, leader: c},
		"no successor has the final WAL": {change: func(v *View) {
			loseLeaderHost(v)
			v.Source = model.Standby{}
			v.Cutover = &model.Cutover{End: at(901)}
		}},
		"follower lost": {change: func(v *View) {
			v.Members[2].Report.IncarnationLost = "x"
		}, replace: []model.Incarnation{c}},
		"follower lost while the leader does not stream": {change: func(v *View) {
			v.Members[2].Report.IncarnationLost, v.Members[0].Report.Upstream = "x", ""
		}},
		"all have diverged": {change: func(v *View) {
			for i := range v.Members {
				v.Members[i].Report.IncarnationLost = "diverged"
			}
		}, replace: []model.Incarnation{a}},
		"the new incarnation copies the source": {change: func(v *View) {
			v.Members[0].Incarnation = "dddddddd"
			v.Leadership.Serving = false
		}, leader: "dddddddd"},
	} {
		v := healthy()
		test.change(&v)
		d := Decide(v)
		var leader model.Incarnation
		if d.Next != nil && d.Next.Primary != a {
			leader = d.Next.Primary
		}
		if leader != test.leader || !slices.Equal(d.Replace, test.replace) ||
			(d.Next != nil && d.Next.Phase != model.Following) {
			t.Errorf("%s: leader %q, replace %v, next %+v", name, leader, d.Replace, d.Next)
		}
	}
}

// Whichever instances take part in the election that a promotion starts, the winner has all of the leader's WAL.
func TestPromotionLosesNothing(t *testing.T) {
	for _, mode := range []model.Mode{model.Quorum, model.Lease} {
		for present := range 8 {
			v := healthy()
			v.Source = model.Standby{}
			v.Spec.Mode = mode
			if d := Decide(v); d.Next != nil {
				t.Fatalf("promoted before the leader has detached: %+v", d.Next)
			}
			promise(&v.Members[0], 1)
			next := Decide(v).Next
			if err := next.Check(); err != nil || v.Leadership.CheckSuccessor(next) != nil || next.InheritedTimeline() != 4 {
				t.Fatalf("%+v: %v", next, err)
			}
			v.Leadership = *next
			v.PhaseAge = time.Hour
			v.LeaseAge = time.Hour
			for i := range v.Members {
				if m := &v.Members[i]; present>>i&1 == 0 {
					m.Age = time.Hour
				} else {
					promise(m, next.Epoch)
				}
			}
			var want, got model.Incarnation
			if present&1 != 0 {
				want = a
			} else if present&2 != 0 && mode == model.Quorum {
				want = b
			}
			d := ha.Decide(v.View)
			if d.Next != nil {
				got = d.Next.Primary
			}
			if err := ha.Check(v.View, d); err != nil || got != want {
				t.Errorf("%s mode with instances %03b: elected %q, want %q: %v", mode, present, got, want, err)
			}
		}
	}
}

func TestStaleStoreLeavesAPrimaryAlone(t *testing.T) {
	v := healthy()
	v.Members[1].Report.HighestEpoch = 2
	if d := Decide(v); d.Next == nil || d.Next.Phase != model.Unknown {
		t.Errorf("next = %+v, want the phase unknown", d.Next)
	}
	instance := ha.InstanceView{
		Self: model.Instance{Incarnation: b, Desired: model.DesiredRunning}, Leadership: v.Leadership,
		Postgres: ha.PostgresStatus{Directory: ha.ReadyDirectory, State: ha.Running, Primary: true},
	}
	if steps := Act(instance, v.Source); len(steps) != 1 || steps[0].Action != ha.Stop {
		t.Errorf("after a manual promotion: %+v", steps)
	}
	instance.Local.Promise = 2
	if steps := Act(instance, v.Source); steps != nil {
		t.Errorf("after a promotion by pgctl: %+v", steps)
	}
}

func TestProve(t *testing.T) {
	for _, test := range []struct {
		change func(*Evidence)
		stated model.LSN
		want   string
	}{
		{func(*Evidence) {}, 0, ""},
		{func(e *Evidence) { e.Streaming = true }, 780, "still running"},
		{func(e *Evidence) { e.Hosts[1].State = HostStandby }, 780, "running as a standby"},
		{func(e *Evidence) { e.Hosts[1].State = HostRejecting }, 780, "rejects"},
		{func(e *Evidence) { e.Hosts[1].State = HostUnreachable }, 0, "does not prove"},
		{func(e *Evidence) {
			e.Hosts[1].State = HostUnreachable
			e.Witnessed = false
		}, 780, ""},
		{func(e *Evidence) { e.Checkpoint = 0 }, 780, "without a shutdown checkpoint"},
		{func(e *Evidence) { e.End.LSN++ }, 0, "without a shutdown checkpoint"},
		{func(e *Evidence) {
			e.Checkpoint = 0
			e.Replayed = 700
		}, 0, "replayed only"},
		{func(e *Evidence) { e.Witnessed = false }, 0, "could not watch"},
		{func(*Evidence) {}, 1780, "not at"},
	} {
		e := Evidence{
			End: at(900), Replayed: 900, Checkpoint: 780, Witnessed: true,
			Hosts: []SourceHost{{"old1", HostStopped}, {"old2", HostStopped}},
		}
		test.change(&e)
		err := Prove(e, test.stated)
		if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Message, test.want)) {
			t.Errorf("Prove(%+v, %s) = %v, want %q", e, test.stated, err, test.want)
		}
	}
}

func TestWitness(t *testing.T) {
	const s = time.Second
	stopped := []SourceHost{{"old", HostStopped}}
	for name, test := range map[string]struct {
		meanwhile func(*Witness)
		want      bool
	}{
		"watched":           {func(w *Witness) { w.Probed(1, stopped, 12*s) }, true},
		"gap":               {func(*Witness) {}, false},
		"unreachable":       {func(w *Witness) { w.Probed(1, []SourceHost{{"old", HostUnreachable}}, 12*s) }, false},
		"ran unfollowed":    {func(w *Witness) { w.Probed(1, []SourceHost{{"old", HostPrimary}}, 12*s) }, false},
		"standby restarted": {func(w *Witness) { w.Probed(2, stopped, 12*s) }, false},
		"source restarted":  {func(w *Witness) { w.Streaming(1, at(900), 12*s); w.Streaming(1, at(900), 19*s) }, false},
	} {
		var w Witness
		w.Streaming(1, at(780), s)
		test.meanwhile(&w)
		if w.Probed(1, stopped, 20*s); w.Witnessed(at(900)) != test.want {
			t.Errorf("%s: Witnessed = %t", name, !test.want)
		}
	}
}

// The history is that of a recovery whose target preceded timeline 2; it was promoted to timeline 3 at 0/5000.
func TestDivergedWithSwitchPointsThatGoBackwards(t *testing.T) {
	history, err := model.ParseHistory("1\t0/9000\tno recovery target specified\n2\t0/5000\tbefore 2026-12-25\n")
	if err != nil {
		t.Fatal(err)
	}
	for lsn, want := range map[model.LSN]bool{0x5000: false, 0x6000: true} {
		if got := Diverged(model.Position{Timeline: 1, LSN: lsn}, 3, history); got != want {
			t.Errorf("Diverged at %s = %t", lsn, got)
		}
	}
}
