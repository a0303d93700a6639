//go:build mutations

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// unitTestDirs are the packages whose tests may catch a mutation that the simulator and the model checker miss.
var unitTestDirs = []string{"node/ha", "node"}

// test identifies a top-level Go test.
type test struct{ dir, name string }

// productionTests lists the mutations of steps that perform I/O. The simulator has its own version of these steps,
// so each mutation has a hook on both sides, and the test must catch the one in production code.
var productionTests = map[mutation.ID]test{
	mutation.ExternalPrimaryCommits: {"node/instance", "TestManualPromotionBlocksCommits"},
	mutation.StandbyCountedTwice:    {"node/instance", "TestPromiseSurvivesRestarts"},
	mutation.PromiseNotDurable:      {"node/instance", "TestPromiseSurvivesRestarts"},
	mutation.PromiseKeepsUpstream:   {"node/instance", "TestPromiseSurvivesRestarts"},
	mutation.RestoreAfterPromise:    {"node/instance", "TestPromiseSurvivesRestarts"},
	mutation.PositionTooLow:         {"node/instance", "TestRestartedStandbyReportsPositionAfterReplay"},
	mutation.CloseKeepsSessions:     {"node/instance", "TestCloseTerminatesPendingConnections"},
	mutation.OpenAfterCrash:         {"node/instance", "TestCrashedPrimaryRestartsClosedAndKeepsRule"},
	mutation.OlderRuleApplied:       {"node/instance", "TestCrashedPrimaryRestartsClosedAndKeepsRule"},
	mutation.NoCheckpointerWait:     {"node/instance", "TestInterruptedSyncVerificationIsRepeated"},
	mutation.PromiseBeforeStop:      {"node/instance", "TestPromiseRequiresCleanShutdown"},
	mutation.ProbeWritesNoWAL:       {"node/instance", "TestProbeWritesWALOnIdlePrimary"},
	mutation.WrittenAsFlushed:       {"postgres/sync", "TestCheckSenders"},
	mutation.ConfirmWithoutProbe:    {"postgres/sync", "TestConfirmRequiresProbeAndSenders"},
	mutation.ConfirmIgnoresSenders:  {"postgres/sync", "TestConfirmRequiresProbeAndSenders"},
	mutation.SyncNamesNotDurable:    {"postgres/control", "TestWriteDurableSurvivesPowerLoss"},
}

// unitTests is a detector that looks for a test in unitTestDirs that catches bug.
func unitTests(bug mutation.ID) (string, error) {
	for _, dir := range unitTestDirs {
		results, err := goTest(dir, ".", bug)
		if err != nil {
			return "", err
		}
		for name, result := range results {
			if result == "fail" {
				return dir + " " + name, test{dir, name}.verify(bug)
			}
		}
	}
	return "", errNotCaught
}

// verify returns an error unless t passes without a mutation and fails with bug.
func (t test) verify(bug mutation.ID) error {
	if err := t.expect(mutation.None, "pass"); err != nil {
		return fmt.Errorf("%s %s without the mutation: %w", t.dir, t.name, err)
	}
	if err := t.expect(bug, "fail"); err != nil {
		return fmt.Errorf("%s %s with the mutation: %w", t.dir, t.name, err)
	}
	return nil
}

func (t test) expect(bug mutation.ID, want string) error {
	results, err := goTest(t.dir, "^"+t.name+"$", bug)
	switch got := results[t.name]; {
	case err != nil:
		return err
	case got == "":
		return errors.New("no such test")
	case got != want:
		return fmt.Errorf("result is %q, want %q", got, want)
	}
	return nil
}

// goTest runs the tests in dir that match pattern with bug enabled, up to the first failure. It returns "pass",
// "fail" or "skip" for each top-level test. A failure outside any test, such as a build failure, is an error.
func goTest(dir, pattern string, bug mutation.ID) (map[string]string, error) {
	cmd := exec.Command("go", "test", "-json", "-vet=off", "-count=1", "-failfast", "-run", pattern, "./"+dir)
	cmd.Env, cmd.Stderr = append(os.Environ(), mutation.EnvVar+"="+string(bug)), os.Stderr
	stdout, runErr := cmd.Output()

	results, testFailed := map[string]string{}, false
	var output strings.Builder
	for line := range bytes.Lines(stdout) {
		var event struct{ Action, Test, Output string } // see go doc test2json
		if err := json.Unmarshal(line, &event); err != nil {
			return nil, fmt.Errorf("go test ./%s: unexpected output %q", dir, line)
		}
		output.WriteString(event.Output)
		finished := event.Action == "pass" || event.Action == "fail" || event.Action == "skip"
		if finished && event.Test != "" && !strings.Contains(event.Test, "/") {
			results[event.Test] = event.Action
			testFailed = testFailed || event.Action == "fail"
		}
	}
	if runErr != nil && !testFailed {
		return nil, fmt.Errorf("go test ./%s: %w\n%s", dir, runErr, &output)
	}
	return results, nil
}
