//go:build mutations

package explore

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/internal/planted"
)

// missed are the bugs that do not show in these worlds, and why. Those of leases are missed, too.
var missed = map[planted.Bug]string{
	planted.NameWithoutEpoch:   "it takes four epochs and four commits, more than is searched here",
	planted.OrderByTimeline:    "the store gives out growing numbers; it is liveness that suffers",
	planted.JoinerByPosition:   "who is taken for proven is still asked to flush when the rule is confirmed",
	planted.CatchUpUncompared:  "a server sends nothing to whom its own history left: it is liveness that suffers",
	planted.ResumedAfterChoice: "a failed promotion counts as the point where it began",
	planted.ModesInOtherOrder:  "there are no lease clusters here",
	planted.NamesNotDurable:    "a restarted leader is closed until it has confirmed the rule",
	planted.NextRuleBlocks:     "time is needed to notice", planted.DeposedStaysDown: "the same",
	planted.FailedPromotionRepeats: "the same", planted.ClosedLeaderVetoes: "the same",
	planted.PromiseWaitsForReplay: "the same", planted.HungLeaderVetoed: "the same",
	planted.RewindingIsDeposed: "the same", planted.IdleIsSilent: "the same", planted.OwnPauseIsSilence: "the same",
	planted.SilenceUnasked: "the same",
}

// TestBugsAreFound: every planted bug shows, but for those that are known to be missed.
func TestBugsAreFound(t *testing.T) {
	defer planted.Sow("")
	leases := []planted.Bug{
		planted.GrantedByDeposed, planted.GrantedWhileRecruiting, planted.VouchForgotten, planted.StrangerPromoted,
		planted.LeaseFromReceipt, planted.LeaseWithoutMargin,
	}
	for _, bug := range planted.All {
		if missed[bug] != "" || slices.Contains(leases, bug) {
			continue
		}
		planted.Sow(bug)
		violation, states, history := Find(150_000)
		if history == nil {
			t.Errorf("NOT FOUND %s, %d states", bug, states)
			continue
		}
		t.Logf("%s: found after %d states, %d steps: %s", bug, states, len(history), violation)
	}
}
