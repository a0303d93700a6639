package ha_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestFollowable: a leader that is promoted, and in an election a recruit from whom another is to catch up, as long
// as nothing can come to its log but what was there when it pledged.
func TestFollowable(t *testing.T) {
	isPrimary := model.Leadership{Epoch: 3, Phase: model.Promoting, Primary: "bbbbbbbb"}
	elects := model.Leadership{Epoch: 3, Phase: model.Recruiting, CatchUp: &model.CatchUp{Incarnation: "cccccccc", From: "bbbbbbbb"}}
	promised := func(change func(*ha.Observed)) ha.Observed {
		o := ha.Observed{Local: ha.Local{Promise: 3, Mark: 2}}
		o.State, o.Timeline, o.Position = ha.Running, 2, model.Position{Timeline: 2, LSN: 0x500}
		change(&o)
		return o
	}
	for name, c := range map[string]struct {
		l   model.Leadership
		obs ha.Observed
		can bool
	}{
		"a promotion under way":         {isPrimary, promised(func(o *ha.Observed) { o.Primary = true }), false},
		"a promoted leader":             {isPrimary, promised(func(o *ha.Observed) { o.Primary, o.Promoted = true, &ha.Promotion{Epoch: 3} }), true},
		"a recruit":                     {elects, promised(func(*ha.Observed) {}), true},
		"one that has not pledged":      {elects, promised(func(o *ha.Observed) { o.Local.Promise = 2 }), false},
		"one that still receives":       {elects, promised(func(o *ha.Observed) { o.Receiver = "pgctl.bbbbbbbb@2" }), false},
		"one that was promoted by hand": {elects, promised(func(o *ha.Observed) { o.Primary = true }), false},
		"one that was, and was stopped": {elects, promised(func(o *ha.Observed) { o.Timeline, o.Position.Timeline = 3, 3 }), false},
		"a chosen one, at rest":         {isPrimary, promised(func(o *ha.Observed) { o.AtEnd, o.Replayed = true, 0x500 }), true},
		"one with half a record more":   {isPrimary, promised(func(o *ha.Observed) { o.AtEnd, o.Replayed = true, 0x4f8 }), false},
		"one that has yet to replay":    {elects, promised(func(o *ha.Observed) { o.Timeline = 1 }), false},
	} {
		if ha.Followable(c.l, "bbbbbbbb", 3, c.obs, model.Position{Timeline: 2, LSN: 0x500}) != c.can {
			t.Errorf("%s can be followed: %v", name, !c.can)
		}
	}
}

// TestUpstreamDuringSwitchover: a member's name says whose history it has. In a switchover those who turn to the next leader say
// so already, and who is not needed there goes on under the old name.
func TestUpstreamDuringSwitchover(t *testing.T) {
	l := model.Leadership{
		Epoch: 3, SteadyEpoch: 2, Phase: model.Recruiting, Switchover: &model.Switchover{From: "aaaaaaaa", To: "bbbbbbbb"},
		Rule: model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc", "dddddddd"}, Acks: 2},
	}
	for self, want := range map[model.Incarnation]string{"aaaaaaaa": "", "bbbbbbbb": "", "cccccccc": "bbbbbbbb pgctl.cccccccc@3", "dddddddd": ""} {
		if of, name := ha.Upstream(&l, self); strings.TrimSpace(string(of)+" "+name) != want {
			t.Errorf("%s streams from %s as %s", self, of, name)
		}
	}
}

// TestAcceptsPendingTimeline: who follows a leader that is yet to be promoted may be on the timeline that was given to that one, and
// on none that somebody made by hand meanwhile, although its number may have been given to another.
func TestAcceptsPendingTimeline(t *testing.T) {
	l := model.Leadership{History: []model.TimelineRecord{{Timeline: 1, Epoch: 1}, {Timeline: 2, Epoch: 3}, {Timeline: 3, Epoch: 4}, {Timeline: 4, Epoch: 5}}}
	local := ha.Local{Promise: 3, Mark: 2}
	local.Follows(ha.Step{Do: ha.Follow, Epoch: 4, Timeline: 1, Ahead: true})
	for timeline, want := range map[model.Timeline]bool{1: true, 2: false, 3: true, 4: false, 5: false} {
		if local.Ordered(&l, timeline) != want {
			t.Errorf("ordered to be on timeline %d: %v", timeline, !want)
		}
	}
	local.Follows(ha.Step{Do: ha.Follow, Epoch: 4, Timeline: 3})
	if local.Mark != 3 || local.Ahead != 0 || local.Promise != 4 {
		t.Errorf("after its leader's promotion it notes %+v", local)
	}
}
