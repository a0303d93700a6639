package instance

import (
	"fmt"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

func TestStandbyPlansItsSlots(t *testing.T) {
	type slots = map[string]control.LogicalSlot
	old := control.LogicalSlot{Confirmed: 1}
	newer := control.LogicalSlot{Confirmed: 2}
	oldFailover := control.LogicalSlot{Confirmed: 1, Failover: true}
	failover := control.LogicalSlot{Confirmed: 2, Failover: true}
	otherPlugin := control.LogicalSlot{Slot: model.Slot{Plugin: "other"}}
	for name, c := range map[string]struct {
		local, primary                 slots
		unowned, unrecorded, forbidden bool
		dormant                        bool
		want                           string // drop, advance, stage, sync and the state
	}{
		"new slot": {primary: slots{"a": newer}, want: "{[] [] [a] false} missing"},
		"copy":     {local: slots{"a": old}, primary: slots{"a": newer}, want: "{[] [a] [] false} usable"},
		"dropped":  {local: slots{"a": old}, unrecorded: true, want: "{[a] [] [] false} usable"},
		"lost":     {local: slots{"a": old}, want: "{[] [] [] false} usable"},
		"user's own": {
			local: slots{"a": old}, primary: slots{"a": newer}, unowned: true, want: "{[] [] [] false} missing",
		},
		"only the user's": {local: slots{"a": old}, unowned: true, unrecorded: true, want: "{[] [] [] false} missing"},
		"replaced":        {local: slots{"a": otherPlugin}, primary: slots{"a": newer}, want: "{[a] [] [] false} missing"},
		"invalidated": {
			local: slots{"a": {Invalidated: true}}, primary: slots{"a": newer}, want: "{[a] [] [] false} invalidated",
		},
		"tags": {
			local: slots{"a": old}, primary: slots{"a": newer}, forbidden: true, want: "{[a] [] [] false} excluded",
		},
		"failover slot":  {primary: slots{"a": failover}, want: "{[] [] [] true} missing"},
		"former primary": {local: slots{"a": oldFailover}, primary: slots{"a": failover}, want: "{[] [a] [] false} usable"},
		"former primary and a new failover slot": {
			local: slots{"a": oldFailover}, primary: slots{"a": failover, "b": failover}, want: "{[a] [] [] true} usable",
		},
		"left behind by the last slot": {
			local: slots{"a": {Synced: true, Invalidated: true}}, dormant: true, want: "{[] [] [] false} invalidated",
		},
		"paused consumer": {
			local: slots{"a": {Synced: true, Temporary: true}}, primary: slots{"a": failover}, want: "{[] [] [] true} behind",
		},
	} {
		v := standbySlots{local: c.local, primary: c.primary, eligible: !c.forbidden, dormant: c.dormant}
		if !c.unowned {
			v.owned = map[string]model.Epoch{"a": 0}
		}
		if !c.unrecorded {
			v.recorded = []model.LogicalSlot{{Name: "a"}}
		}
		if got := fmt.Sprint(v.plan(), " ", v.state(model.LogicalSlot{Name: "a"})); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
