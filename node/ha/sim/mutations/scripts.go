//go:build mutations

package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"

	"github.com/pgctl/pgctl/internal/planted"
)

// folders hold scripts: tests that pass without the bug.
var folders = []string{"node/ha", "node"}

var failure = regexp.MustCompile(`--- FAIL: (\S+)`)

// scripts runs the tests of the decisions and of the leases with the bug in them.
func scripts(bug planted.Bug) (string, bool) {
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
func (t test) fails(bug planted.Bug) string {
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
var mirrored = map[planted.Bug]test{
	planted.StrayOpen:             {"cmd/pgctl", "TestAPromotionByHandAcknowledgesNothing"},
	planted.MemberTwice:           {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	planted.PromiseForgotten:      {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	planted.PromiseUndone:         {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	planted.RestoreCommandOn:      {"cmd/pgctl", "TestAPledgeOutlastsRestarts"},
	planted.PositionTooLow:        {"cmd/pgctl", "TestARestartedStandbyTellsItsPositionOnlyAtTheEnd"},
	planted.OlderSessionsLeft:     {"cmd/pgctl", "TestClosingMeetsEveryConnection"},
	planted.CrashedOpens:          {"cmd/pgctl", "TestACrashedLeaderIsClosedAndRemembersItsRule"},
	planted.OlderVersionApplied:   {"cmd/pgctl", "TestACrashedLeaderIsClosedAndRemembersItsRule"},
	planted.CheckpointerNotWaited: {"cmd/pgctl", "TestWaitingIsProvenAfterAnInterruptedProof"},
	planted.PromisedBeforeStop:    {"cmd/pgctl", "TestOnlyALeaderThatStoppedPledges"},
	planted.IdleIsSilent:          {"cmd/pgctl", "TestMembersMakeAnIdleLeaderWrite"},
	planted.WrittenIsFlushed:      {"provision/postgres/sync", "TestJudge"},
	planted.ConfirmedUnprobed:     {"provision/postgres/sync", "TestConfirmNeedsTheProbeAndEverySender"},
	planted.ConfirmedByReturned:   {"provision/postgres/sync", "TestConfirmNeedsTheProbeAndEverySender"},
	planted.NamesNotDurable:       {"provision/postgres/control", "TestDurableFilesOutlastAPowerLoss"},
}

// shipped says whether a bug is noticed in the code that ships, too. Those that are not mirrored are nowhere else.
func shipped(bug planted.Bug) bool {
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
