//go:build mutations

package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"

	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// folders hold scripts: tests that pass without the bug.
var folders = []string{"node/ha", "node"}

var failure = regexp.MustCompile(`--- FAIL: (\S+)`)

// scripts runs the tests of the decisions and of the leases with the bug in them.
func scripts(bug mutation.Bug) (string, bool) {
	for _, folder := range folders {
		if failed := (test{folder, "."}).fails(bug); failed != "" {
			return "the run of " + folder + " (" + failed + ")", true
		}
	}
	return "", false
}

// test is those of a folder that match a pattern.
type test struct{ folder, pattern string }

// fails names the one that fails with a bug, or with none; "" when all pass.
func (t test) fails(bug mutation.Bug) string {
	run := exec.Command("go", "test", "-tags", "mutations", "-vet=off", "-count=1", "-failfast", "-run", t.pattern, "./"+t.folder)
	run.Env, run.Stderr = append(os.Environ(), "PGCTL_PLANTED="+string(bug)), os.Stderr
	output, err := run.Output()
	if failed := failure.FindAllSubmatch(output, -1); err != nil && failed != nil {
		return string(failed[len(failed)-1][1])
	}
	return ""
}

// mirrored are bugs of steps that do I/O, of which the simulator has a copy. They are planted in both: walks show what harm they
// do, and these tests that the code which ships is without them.
var mirrored = map[mutation.Bug]test{
	mutation.ExternalPrimaryCommits: {"cmd/pgctl", "TestAPromotionByHandAcknowledgesNothing"},
	mutation.StandbyCountedTwice:    {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	mutation.PromiseNotDurable:      {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	mutation.PromiseKeepsUpstream:   {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	mutation.RestoreAfterPromise:    {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	mutation.PositionTooLow:         {"cmd/pgctl", "TestARestartedStandbyTellsItsPositionOnlyAtTheEnd"},
	mutation.CloseKeepsSessions:     {"cmd/pgctl", "TestClosingMeetsEveryConnection"},
	mutation.OpenAfterCrash:         {"cmd/pgctl", "TestACrashedLeaderIsClosedAndRemembersItsRule"},
	mutation.OlderRuleApplied:       {"cmd/pgctl", "TestACrashedLeaderIsClosedAndRemembersItsRule"},
	mutation.NoCheckpointerWait:     {"cmd/pgctl", "TestWaitingIsProvenAfterAnInterruptedProof"},
	mutation.PromiseBeforeStop:      {"cmd/pgctl", "TestOnlyALeaderThatStoppedPledges"},
	mutation.ProbeWritesNoWAL:       {"cmd/pgctl", "TestMembersMakeAnIdleLeaderWrite"},
	mutation.WrittenAsFlushed:       {"provision/postgres/sync", "TestJudge"},
	mutation.ConfirmWithoutProbe:    {"provision/postgres/sync", "TestConfirmNeedsTheProbeAndEverySender"},
	mutation.ConfirmIgnoresSenders:  {"provision/postgres/sync", "TestConfirmNeedsTheProbeAndEverySender"},
	mutation.SyncNamesNotDurable:    {"provision/postgres/control", "TestDurableFilesOutlastAPowerLoss"},
}

// shipped says whether a bug is noticed in the code that ships, too. Those that are not mirrored are nowhere else.
func shipped(bug mutation.Bug) bool {
	t, twice := mirrored[bug]
	if !twice {
		return true
	}
	if t.fails("") != "" || t.fails(bug) == "" {
		fmt.Printf("  %s does not tell the code that ships with it from that without\n", t.pattern)
		return false
	}
	fmt.Printf("  and in the code that ships by %s\n", t.pattern)
	return true
}
