//go:build mutations

package explore

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// undetectable lists the mutations that the model checker cannot detect, and why. Lease mutations are
// excluded too.
var undetectable = map[mutation.ID]string{
	mutation.NameWithoutEpoch:       "needs four epochs and four commits, which exceeds the bounds",
	mutation.RankByFailedTimeline:   "affects only liveness: the store allocates increasing timelines",
	mutation.JoinByLSN:              "the standby must still flush the probe when the rule is confirmed",
	mutation.CatchUpDiverged:        "affects only liveness: PostgreSQL does not stream to a diverged standby",
	mutation.ResumeAfterElection:    "a failed promotion ranks at its switch point",
	mutation.ModeChangedEarly:       "lease mode is not modeled",
	mutation.SyncNamesNotDurable:    "a restarted primary is closed until it has confirmed the rule",
	mutation.NextRuleBlocks:         "time is not modeled",
	mutation.OldPrimaryStaysDown:    "time is not modeled",
	mutation.FailedPromotionRepeats: "time is not modeled",
	mutation.ClosedPrimaryKept:      "time is not modeled",
	mutation.PromiseWaitsForReplay:  "time is not modeled",
	mutation.HungPrimaryKept:        "time is not modeled",
	mutation.AbortDuringRewind:      "time is not modeled",
	mutation.ProbeWritesNoWAL:       "time is not modeled",
	mutation.ObserverPauseCounted:   "time is not modeled",
	mutation.SilenceAloneDecides:    "time is not modeled",
}

func TestMutationsAreDetected(t *testing.T) {
	defer mutation.Enable(mutation.None)
	leases := []mutation.ID{
		mutation.GrantWithoutQuorum, mutation.GrantDuringElection, mutation.FailsafeApprovalLost,
		mutation.RecruitUnregistered, mutation.LeaseFromReceipt, mutation.LeaseWithoutMargin,
	}
	for _, bug := range mutation.All {
		if undetectable[bug] != "" || slices.Contains(leases, bug) {
			continue
		}
		mutation.Enable(bug)
		violation, states, trace := Find(150_000)
		if trace == nil {
			t.Errorf("%s: not detected in %d states", bug, states)
			continue
		}
		t.Logf("%s: found after %d states, %d steps: %s", bug, states, len(trace), violation)
	}
}
