package ha_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestFollowable(t *testing.T) {
	promoting := model.Leadership{Epoch: 3, Phase: model.Promoting, Primary: "bbbbbbbb"}
	recruiting := model.Leadership{
		Epoch:   3,
		Phase:   model.Recruiting,
		CatchUp: &model.CatchUp{Incarnation: "cccccccc", From: "bbbbbbbb"},
	}
	promised := func(change func(*ha.Observation)) ha.Observation {
		o := ha.Observation{Local: ha.Local{Promise: 3, MaxTimeline: 2}}
		o.State, o.Timeline, o.Position = ha.Running, 2, model.Position{Timeline: 2, LSN: 0x500}
		change(&o)
		return o
	}
	for name, c := range map[string]struct {
		l   model.Leadership
		obs ha.Observation
		can bool
	}{
		"promotion in progress": {promoting, promised(func(o *ha.Observation) { o.Primary = true }), false},
		"a promoted primary": {
			promoting,
			promised(func(o *ha.Observation) { o.Primary, o.Promoted = true, &ha.Promotion{Epoch: 3} }),
			true,
		},
		"a recruit":  {recruiting, promised(func(*ha.Observation) {}), true},
		"no promise": {recruiting, promised(func(o *ha.Observation) { o.Local.Promise = 2 }), false},
		"still receiving": {
			recruiting, promised(func(o *ha.Observation) { o.Receiver = "pgctl.bbbbbbbb@2" }), false,
		},
		"promoted externally": {recruiting, promised(func(o *ha.Observation) { o.Primary = true }), false},
		"promoted, then stopped": {
			recruiting, promised(func(o *ha.Observation) { o.Timeline, o.Position.Timeline = 3, 3 }), false,
		},
		"elected, replay done": {
			promoting, promised(func(o *ha.Observation) { o.ReplayDone, o.Replayed = true, 0x500 }), true,
		},
		"elected, partial record": {
			promoting, promised(func(o *ha.Observation) { o.ReplayDone, o.Replayed = true, 0x4f8 }), false,
		},
		"replay pending": {recruiting, promised(func(o *ha.Observation) { o.Timeline = 1 }), false},
	} {
		if ha.Followable(c.l, "bbbbbbbb", 3, c.obs, model.Position{Timeline: 2, LSN: 0x500}) != c.can {
			t.Errorf("%s: Followable = %v", name, !c.can)
		}
	}
}

// Only standbys that the old primary can spare attach to the target under the new epoch's name.
func TestUpstreamDuringSwitchover(t *testing.T) {
	l := model.Leadership{
		Epoch:       3,
		SteadyEpoch: 2,
		Phase:       model.Recruiting,
		Switchover:  &model.Switchover{From: "aaaaaaaa", To: "bbbbbbbb"},
		Rule: model.SyncRule{
			Primary:  "aaaaaaaa",
			Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc", "dddddddd"},
			Acks:     2,
		},
	}
	for self, want := range map[model.Incarnation]string{
		"aaaaaaaa": "",
		"bbbbbbbb": "",
		"cccccccc": "bbbbbbbb pgctl.cccccccc@3",
		"dddddddd": "",
	} {
		if of, name := ha.Upstream(&l, self); strings.TrimSpace(string(of)+" "+name) != want {
			t.Errorf("%s streams from %s as %s", self, of, name)
		}
	}
}

// A standby that attaches before the promotion accepts the timeline allocated in that epoch, but no other new
// one.
func TestAcceptsPendingTimeline(t *testing.T) {
	l := model.Leadership{History: []model.TimelineRecord{
		{Timeline: 1, Epoch: 1},
		{Timeline: 2, Epoch: 3},
		{Timeline: 3, Epoch: 4},
		{Timeline: 4, Epoch: 5},
	}}
	local := ha.Local{Promise: 3, MaxTimeline: 2}
	local.RecordFollow(ha.Step{Action: ha.Follow, Epoch: 4, Timeline: 1, BeforePromotion: true})
	for timeline, want := range map[model.Timeline]bool{1: true, 2: false, 3: true, 4: false, 5: false} {
		if local.AcceptsTimeline(&l, timeline) != want {
			t.Errorf("AcceptsTimeline(%d) = %v", timeline, !want)
		}
	}
	local.RecordFollow(ha.Step{Action: ha.Follow, Epoch: 4, Timeline: 3})
	if local.MaxTimeline != 3 || local.PendingEpoch != 0 || local.Promise != 4 {
		t.Errorf("after the promotion: Local = %+v", local)
	}
}
