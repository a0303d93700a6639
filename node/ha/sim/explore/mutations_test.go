//go:build mutations

package explore

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/internal/planted"
)

// undetectable lists the mutations that the model checker cannot detect, and why. Lease mutations are
// excluded too.
var undetectable = map[planted.Bug]string{
	planted.NameWithoutEpoch:       "needs four epochs and four commits, which exceeds the bounds",
	planted.OrderByTimeline:        "affects only liveness: the store allocates increasing timelines",
	planted.JoinerByPosition:       "the standby must still flush the probe when the rule is confirmed",
	planted.CatchUpUncompared:      "affects only liveness: PostgreSQL does not stream to a diverged standby",
	planted.ResumedAfterChoice:     "a failed promotion ranks at its switch point",
	planted.ModesInOtherOrder:      "lease mode is not modeled",
	planted.NamesNotDurable:        "a restarted primary is closed until it has confirmed the rule",
	planted.NextRuleBlocks:         "time is not modeled",
	planted.DeposedStaysDown:       "time is not modeled",
	planted.FailedPromotionRepeats: "time is not modeled",
	planted.ClosedLeaderVetoes:     "time is not modeled",
	planted.PromiseWaitsForReplay:  "time is not modeled",
	planted.HungLeaderVetoed:       "time is not modeled",
	planted.RewindingIsDeposed:     "time is not modeled",
	planted.IdleIsSilent:           "time is not modeled",
	planted.OwnPauseIsSilence:      "time is not modeled",
	planted.SilenceUnasked:         "time is not modeled",
}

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
			t.Errorf("%s: not detected in %d states", bug, states)
			continue
		}
		t.Logf("%s: found after %d states, %d steps: %s", bug, states, len(trace), violation)
	}
}
