//go:build mutations

package explore

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/internal/planted"
)

// undetectable are the bugs that do not show in these worlds, and why. Those of leases are missed, too.
var undetectable = map[planted.Bug]string{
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

// TestMutationsAreDetected: every planted bug shows, but for those that are known to be missed.
func TestMutationsAreDetected(t *testing.T) {
	defer planted.Sow("")
	leases := []planted.Bug{
		planted.GrantedByDeposed, planted.GrantedWhileRecruiting, planted.VouchForgotten, planted.StrangerPromoted,
		planted.LeaseFromReceipt, planted.LeaseWithoutMargin,
	}
	for _, bug := range planted.All {
		if undetectable[bug] != "" || slices.Contains(leases, bug) {
			continue
		}
		planted.Sow(bug)
		violation, states, trace := Find(150_000)
		if trace == nil {
			t.Errorf("NOT FOUND %s, %d states", bug, states)
			continue
		}
		t.Logf("%s: found after %d states, %d steps: %s", bug, states, len(trace), violation)
	}
}
