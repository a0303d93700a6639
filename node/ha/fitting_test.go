package ha_test

import (
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestCorrectedLocal: a standby was already told to follow timeline 3 when somebody promoted it, and took the
// number 2 at the very place where the real one begins. Whoever was given its timeline, and whom the store does not know,
// stays what it was. So does who followed the one that was given it; but not who was on a timeline of that number before a
// restored store gave it out again.
// No number is the own of whoever was promoted by hand, either, that was to come from a leader which it followed early.
func TestCorrectedLocal(t *testing.T) {
	history := []model.TimelineRecord{{Timeline: 1, Primary: "aaaaaaaa"}, {Timeline: 2, Primary: "bbbbbbbb"}, {Timeline: 3, Primary: "cccccccc", Epoch: 104}}
	for name, c := range map[string]struct {
		incarnation model.Incarnation
		on          model.Timeline
		standby     bool
		promise     model.Epoch
		mark        model.Timeline
		ahead       model.Epoch
	}{
		"promoted by hand": {incarnation: "aaaaaaaa", on: 2, mark: 1},
		"it was given it":  {incarnation: "bbbbbbbb", on: 2, mark: 3, ahead: 5},
		"a standby":        {incarnation: "aaaaaaaa", on: 2, standby: true, mark: 3, ahead: 5},
		"unknown":          {incarnation: "aaaaaaaa", on: 4, mark: 3},
		"given out again":  {incarnation: "aaaaaaaa", on: 3, standby: true, promise: 5, mark: 2},
		"it followed":      {incarnation: "aaaaaaaa", on: 3, standby: true, promise: 104, mark: 3, ahead: 5},
	} {
		v := ha.InstanceView{
			Self: model.Instance{Incarnation: c.incarnation}, Leadership: model.Leadership{History: history}, Local: ha.Local{Mark: 3, Ahead: 5, Promise: c.promise},
			Server: ha.Server{Primary: !c.standby, Timeline: c.on},
		}
		local := v.Disowned()
		if local.Mark != c.mark || local.Ahead != c.ahead {
			t.Errorf("%s: its mark is %d, not %d, and the number of epoch %d may come, not %d", name, local.Mark, c.mark, local.Ahead, c.ahead)
		}
	}
}

// TestPromotionEndsRewind: seed 675015. Started again as one that was rewound, it would wait for its source's log for ever.
func TestPromotionEndsRewind(t *testing.T) {
	for _, primary := range []bool{false, true} {
		v := ha.InstanceView{Local: ha.Local{Mark: 3, Rewinding: 3, Rewound: true}, Server: ha.Server{State: ha.Running, Primary: primary, Timeline: 4}}
		if v.Local.Disown(v.Disowned()); (v.Local == ha.Local{Mark: 3}) != primary {
			t.Errorf("a primary: %v; it keeps %+v", primary, v.Local)
		}
	}
}
