package ha_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// No election starts while a probe sees progress, unless the primary itself reports a failure or a suspended
// postmaster.
func TestProgressVetoes(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		age := func(what string) time.Duration {
			return time.Duration(rapid.IntRange(0, 60_000).Draw(t, what)) * time.Millisecond
		}
		state := rapid.SampledFrom([]ha.State{ha.Running, ha.Starting}).Draw(t, "state")
		v := ha.View{
			Spec: ha.Spec{Acks: 1, Instances: 3},
			Leadership: model.Leadership{
				Cluster:     "shop",
				Mode:        model.Quorum,
				Epoch:       4,
				SteadyEpoch: 4,
				Phase:       model.Steady,
				Primary:     "aaaaaaaa",
				Serving:     true,
			},
			PhaseAge: time.Minute,
		}
		v.Leadership.Rule = model.SyncRule{
			Primary:  "aaaaaaaa",
			Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc"},
			Acks:     1,
			Version:  9,
		}
		for _, incarnation := range []model.Incarnation{"aaaaaaaa", "bbbbbbbb", "cccccccc"} {
			v.Members = append(v.Members, ha.Member{
				Instance:    string(incarnation),
				Incarnation: incarnation,
				Report:      ha.Report{Incarnation: incarnation, State: ha.Running, Epoch: 4},
			})
		}
		primary := &v.Members[0]
		primary.Age, primary.IdleFor = age("silence"), age("idle")
		primary.Report.State = state
		primary.Report.HealthCheckAge = age("proof")
		primary.Report.CommitWait = age("waiting")
		primary.Report.Unresponsive = rapid.Bool().Draw(t, "unresponsive")
		v.Members[1].Report.Probe = &ha.Probe{
			Primary:  "aaaaaaaa",
			Epoch:    4,
			Refused:  rapid.Bool().Draw(t, "refused"),
			Answered: rapid.Bool().Draw(t, "answered"),
			Closed:   rapid.Bool().Draw(t, "closed"),
		}
		v.Members[2].Report.Probe = &ha.Probe{Primary: "aaaaaaaa", Epoch: 4, Progress: true, Answered: true}
		if d := ha.Decide(v); d.Next != nil && d.Next.Epoch > 4 {
			t.Fatalf("deposed a working primary: %+v", d.Events)
		}
	})
}

// Each period of waiting commits causes one event.
func TestCommitWaitWarnsOnce(t *testing.T) {
	m := ha.NewClusterTracker(0)
	warnings := 0
	for second, waiting := range []int{0, 6, 7, 8, 0, 6, 7} {
		v := ha.View{
			Spec: ha.Spec{Acks: 1, Instances: 2},
			Leadership: model.Leadership{
				Cluster:     "shop",
				Mode:        model.Quorum,
				Epoch:       1,
				SteadyEpoch: 1,
				Phase:       model.Steady,
				Primary:     "aaaaaaaa",
				Serving:     true,
				Rule: model.SyncRule{
					Primary:  "aaaaaaaa",
					Standbys: []model.Incarnation{"bbbbbbbb"},
					Acks:     1,
					Version:  1,
				},
			},
			Members: []ha.Member{
				{
					Incarnation: "aaaaaaaa",
					Report: ha.Report{
						Incarnation: "aaaaaaaa",
						State:       ha.Running,
						Primary:     true,
						Open:        true,
						Epoch:       1,
						CommitWait:  time.Duration(waiting) * time.Second,
					},
				},
				{Incarnation: "bbbbbbbb", Report: ha.Report{Incarnation: "bbbbbbbb", State: ha.Running, Epoch: 1}},
			},
		}
		m.Observe(&v, time.Duration(second)*time.Second)
		d := ha.Decide(v)
		for _, e := range d.Events {
			if e.Kind == model.EventCommitsWait {
				warnings++
			}
		}
		m.RecordDecision(v, d)
	}
	if warnings != 2 {
		t.Errorf("got %d warnings, want 2", warnings)
	}
}

func TestShouldUnblockReplay(t *testing.T) {
	for _, c := range []struct {
		pg       ha.PostgresStatus
		electing bool
		ended    bool
	}{
		{pg: ha.PostgresStatus{Upstream: "b@2", Receiver: "b@2"}},
		{pg: ha.PostgresStatus{Upstream: "b@2"}, ended: true},
		{pg: ha.PostgresStatus{Upstream: "b@2", ReplayDone: true}},
		{pg: ha.PostgresStatus{}, ended: true}, // recovering before a rewind
		{pg: ha.PostgresStatus{Receiver: "b@2"}, electing: true, ended: true},
		{pg: ha.PostgresStatus{ReplayDone: true}, electing: true},
	} {
		if c.pg.ShouldUnblockReplay(c.electing) != c.ended {
			t.Errorf("%+v: ShouldUnblockReplay(%v) = %v", c.pg, c.electing, !c.ended)
		}
	}
}
