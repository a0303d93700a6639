package e2e

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	ossignal "os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
)

const (
	// lanesEnv overrides the number of tests that run at once.
	lanesEnv = "PGCTL_E2E_LANES"
	// raceEnv, if not empty, builds pgctl with the race detector.
	raceEnv = "PGCTL_E2E_RACE"
	// prebuiltEnv is the absolute path of a pgctl to test instead, such as one from before a fix.
	prebuiltEnv = "PGCTL_E2E_PREBUILT"
	// slowEnv, if not empty, selects slowTests instead of the others.
	slowEnv = "PGCTL_E2E_SLOW"
)

// Environment variables of the process that runs one test.
const (
	binaryEnv = "PGCTL_E2E_BINARY"
	dirEnv    = "PGCTL_E2E_DIR" // holds the test's playground and other files
)

// defaultLanes exceeds the number of CPUs of a small machine, because the tests mostly wait.
const defaultLanes = 3

// usualSeconds balances the lanes with rough durations in make test, whose summary lists the slowest tests. It needs
// only those that take much more or less than defaultSeconds.
var usualSeconds = map[string]int{
	"TestDocumentedCommands": 125, "TestRecoveryFixedSeed": 45, "TestKubernetes": 65, "TestKeyRotation": 35,
	"TestConsoleManagesClusters": 90, "TestRecoveryOnDirectory": 400, "TestRecoveryOnS3": 400,
	"TestServerLossAndRecovery": 75, "TestPointInTimeRestore": 70, "TestMajorUpgradeDurability": 65, "TestConsole": 50,
	"TestTotalLoss": 65, "TestPooler": 60, "TestMajorUpgrade": 60, "TestSecrets": 60, "TestRestartWaitsForWindow": 55,
	"TestReplacedDataDirectory": 50, "TestLoginAtIdentityProvider": 50, "TestOnlineSpecChanges": 50,
	"TestCertificateRenewal": 45, "TestStandbysRejoin": 45, "TestMaintenanceRequests": 45, "TestStandbyFaults": 45,
	"TestOperatorManifestsAndUserSQL": 45, "TestSnapshotRestore": 40, "TestLogicalSlotFailover": 40,
	"TestSoleInitialServerLosesData": 10, "TestForeignDirectory": 10, "TestStatusNamesCauseOfFailedCreation": 10,
	"TestOnlineUpgrade": 100, "TestLogicalImport": 45,
	"TestSecondRepositoryTakesOver": 70, "TestUndoByName": 60, "TestThinCloneIsMaskedAndExpires": 60,
	"TestSlotsSurvive": 60, "TestVersionFollowsTheHosts": 5,
	"TestDamagedPageIsRepaired": 45, "TestCapacity": 10, "TestPausedReplayIsUnhealthy": 10,
	"TestTokenRoles": 10, "TestTeamLimits": 5, "TestSecondDaemon": 5, "TestBadManifests": 5,
	"TestWrongGossipKey": 5, "TestChangesThroughAgent": 5, "TestExpiredCertificate": 5,
	"TestUntestedMajorNeedsSetting": 5, "TestGuardMemory": 5, "TestPlanWarnsOfMissingVirtualIPPool": 5,
}

const defaultSeconds, defaultSlowSeconds = 20, 70

// slowTests run only if -run or slowEnv selects them, as make soak does.
var slowTests = []string{
	"TestAbandonedBackupWork", "TestBackupAndRestoreUnderFaults", "TestBackupKeepsWALInOldRepository",
	"TestBackupKeepsWALOfDemotedPrimary", "TestBackupKeepsWALOfMovedPrimary", "TestBackupKeepsWALOfStoppedCluster",
	"TestBackupKeyChanges", "TestBackupRepositoryIsRenamed", "TestBackupWindowUnderFaults", "TestBackupsMatchTheirSource",
	"TestCertificateRenewal", "TestConsoleManagesClusters", "TestConsoleOnNewestVersion", "TestCopiesKeepWhatTheyHave",
	"TestUntouchedFormGetsDefaults",
	"TestDrivers", "TestKeptBackupOutlivesItsWindow", "TestKeyRotation", "TestLoginAtIdentityProvider",
	"TestLostInstanceIsReplaced", "TestMaintenanceRequests", "TestMajorUpgradeArchivesLastWAL",
	"TestMajorUpgradeDurability", "TestMajorUpgradeFaults", "TestMajorUpgradeOfSubscriber", "TestMajorUpgradeRehearsal",
	"TestOddClustersStopNoController", "TestOnlineSpecChanges", "TestPanickingBackupAffectsNoOtherCluster",
	"TestPgviewOnNewestVersion", "TestPointInTimeRestoreMatrix", "TestRecoveryOnDirectory", "TestRecoveryOnS3",
	"TestReplacedDataDirectory", "TestRestartWaitsForWindow", "TestRestoreAcrossRepositoriesAndPurge",
	"TestRestoreAfterLossOfOnlyInstance", "TestRestoreBeforeMajorUpgrade", "TestRestoreDuringDropDatabase",
	"TestRestoreInPlaceRepeatedly", "TestRestoreLosesItsRepository", "TestRestoreOfManySubscriptionsOnNewestVersion",
	"TestRestoreReadsSnapshotFromS3", "TestRestoreTablespaceInPlace", "TestRestoreWaitsForUnreachablePrimary",
	"TestRestoredCopyLeavesSlotOfPglogical", "TestRestoredCopyRunsNoJobs", "TestServerLossAndRecovery",
	"TestSnapshotRestore", "TestStandbyDiverges", "TestStandbyFaults", "TestStandbyLeavesPgctl",
	"TestStandbyMaintenanceAndAbort", "TestStandbyMaintenanceOfSharedSource", "TestStandbyOfBackupsKeepsPasswords",
	"TestStandbyOfPatroni", "TestStandbyOfRepository", "TestTotalLossTwice", "TestLoadHistoryFindsDroppedIndex",
	"TestAdvice", "TestWebhooks", "TestWebhooksInConsole", "TestLoadHistoryThroughUpgradeAndHostLoss",
	"TestOnlineUpgradeFaults", "TestOnlineUpgradeFrom16InLeaseMode", "TestOnlineUpgradeFrom17",
	"TestOnlineUpgradeFromLatest15", "TestOnlineUpgradeLosesHostInExchange", "TestLogicalImportAndReturn",
	"TestDamageThatADrillFindsEndsTheWindow", "TestSlotStaysLostAfterTotalLoss", "TestSlotsInLeaseMode",
	"TestJobsRunAfterFailoverAndReopening", "TestPoolerAndUsersDatabases", "TestDrillWithOtherCollationVersions",
	"TestDamageFoundByQueryIsRepaired", "TestMajorUpgradeOfTablespace", "TestSecondRepositoryLifecycle",
	"TestUndoByNameOnNewestVersion", "TestUndoInConsole", "TestUndoInConsoleOnNewestVersion", "TestUndoUnderFaults",
	"TestSlotsSurviveOn16", "TestSlotsSurviveOn17", "TestSlotsSurviveOn18", "TestSlotOfPausedConsumer",
	"TestSubscriptionSurvivesOn15", "TestSubscriptionSurvivesOn16", "TestSubscriptionSurvivesOn17",
	"TestSubscriptionSurvivesOn18", "TestSubscriptionFollowsTablesOn15", "TestSubscriptionFollowsTablesOn18",
	"TestSubscriptionThroughUpgradeFrom15", "TestSubscriptionThroughUpgradeFrom17",
	"TestSlotStaysLostAfterRestore", "TestClosedSubscriberConfirmsNothing", "TestSlotGapIsReported",
	"TestSwitchoverAndRestoreOn19", "TestDeletedRowsOn19", "TestMajorUpgradeTo19", "TestSubscriptionSurvivesOn19",
	"TestUpgradeOfMuleInternalTo19", "TestOnlineUpgradeTo19", "TestLogicalImportAndReturnOn19", "TestSlotsSurviveOn19",
	"TestSubscriptionThroughUpgradeTo19", "TestSlotsWithWALLevelReplicaOn19",
	"TestPointInTimeRestore", "TestOnlineUpgrade", "TestSecondRepositoryTakesOver", "TestThinCloneIsMaskedAndExpires",
	"TestUndoByName", "TestStandbysRejoin", "TestDamagedPageIsRepaired", "TestOperatorManifestsAndUserSQL", "TestSecrets",
	"TestLogicalSlotFailover", "TestLogicalImport", "TestRestoreTablespace", "TestTuningAndMove", "TestKubernetes",
	"TestSubscriptionToOutsideServer", "TestPooler", "TestStandbyClusterReadsBothRepositories",
	"TestSecondRepositoryKeepsMissedWAL", "TestScrubAfterRewind", "TestRepositoryChangesWithoutDaemon",
	"TestChangesReachIntoSecondRepository", "TestScrubOutlastsRestart",
}

var withRace = os.Getenv(raceEnv) != ""

func isLeftOut(name string) bool {
	return testFlag[string]("run") == "" && slices.Contains(slowTests, name) == (os.Getenv(slowEnv) == "")
}

// netnsCommand returns a command that runs in a new network namespace, where the playground's addresses are
// free.
func netnsCommand(name string, args ...string) *exec.Cmd {
	unshare := []string{"--net"}
	if os.Getuid() != 0 { // unprivileged users also need a user namespace
		unshare = append(unshare, "--map-current-user", "--keep-caps")
	}
	shell := []string{"sh", "-c", `ip link set lo up && exec "$0" "$@"`, name}
	return exec.Command("unshare", slices.Concat(unshare, shell, args)...)
}

var netnsAvailable = sync.OnceValue(func() bool { return netnsCommand("true").Run() == nil })

func testFlag[T any](name string) T { return flag.Lookup("test." + name).Value.(flag.Getter).Get().(T) }

// TestMain runs each test in a process of its own, with a new playground in a new network namespace.
func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	switch {
	case testFlag[string]("list") != "":
		m.Run()
	case os.Getenv(dirEnv) != "":
		if err = startPlayground(); err == nil {
			m.Run()
		}
	default:
		err = runAll()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runAll() error {
	// The tests' processes get the signal too. This one stays to remove their playgrounds.
	ctx, stop := ossignal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if limit := testFlag[time.Duration]("timeout"); limit > 0 {
		ctx, stop = context.WithTimeout(ctx, limit)
		defer stop()
	}
	dir, err := publicTempDir()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "pgctl")
	build := exec.Command("go", "build", "-race="+strconv.FormatBool(withRace), "-o", binary,
		"github.com/pgctl/pgctl/cmd/pgctl")
	if prebuilt := os.Getenv(prebuiltEnv); prebuilt != "" {
		build = exec.Command("install", prebuilt, binary) // where the user postgres can run it
	}
	build.Env = append(os.Environ(), "CGO_ENABLED="+map[bool]string{false: "0", true: "1"}[withRace])
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	if testFlag[string]("bench") != "" {
		return runAlone(selfCommand(os.Stdout), binary, "Benchmark")
	}
	lanes, err := strconv.Atoi(cmp.Or(os.Getenv(lanesEnv), strconv.Itoa(defaultLanes)))
	if err != nil || lanes < 1 {
		return fmt.Errorf("%s must be a positive integer", lanesEnv)
	}
	if !netnsAvailable() {
		lanes = 1
	}
	pattern, _, _ := strings.Cut(testFlag[string]("run"), "/")
	listed, err := exec.Command(os.Args[0], "-test.list", cmp.Or(pattern, ".")).Output()
	if err != nil {
		return fmt.Errorf("list the tests: %w", err)
	}
	tests := regexp.MustCompile(`(?m)^Test\w+`).FindAllString(string(listed), -1)
	if len(tests) == 0 {
		fmt.Println("testing: warning: no tests to run") // go test looks for this line
	}
	return runLanes(ctx, assignLanes(slices.Repeat(tests, int(testFlag[uint]("count"))), lanes), binary)
}

// assignLanes gives each test, longest first and otherwise by name, to the lane that has the least to do.
func assignLanes(tests []string, n int) [][]string {
	seconds := func(name string) int {
		if slices.Contains(slowTests, name) {
			return cmp.Or(usualSeconds[name], defaultSlowSeconds)
		}
		return cmp.Or(usualSeconds[name], defaultSeconds)
	}
	slices.SortFunc(tests, func(a, b string) int { return cmp.Or(seconds(b)-seconds(a), strings.Compare(a, b)) })
	n = min(n, len(tests))
	lanes := make([][]string, n)
	load := make([]int, n)
	for _, name := range tests {
		next := slices.Index(load, slices.Min(load))
		lanes[next] = append(lanes[next], name)
		if !isLeftOut(name) {
			load[next] += seconds(name)
		}
	}
	return lanes
}

// runLanes runs the lanes in parallel, and the tests of each in order. The output of a test is printed when it ends,
// or at once if there is only one lane.
func runLanes(ctx context.Context, lanes [][]string, binary string) error {
	for n, tests := range lanes {
		fmt.Printf("lane %d: %s\n", n+1, strings.Join(tests, " "))
	}
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		failed []string
	)
	start := time.Now()
	took := make([]time.Duration, len(lanes))
	for n, tests := range lanes {
		wg.Go(func() {
			for _, name := range tests {
				var buffer bytes.Buffer
				output := io.Writer(&buffer)
				if len(lanes) == 1 {
					output = os.Stdout
				}
				err := runTest(ctx, name, binary, output)
				mu.Lock()
				_, _ = buffer.WriteTo(os.Stdout)
				if err != nil {
					failed = append(failed, fmt.Sprintf("%s in lane %d: %v", name, n+1, err))
				}
				mu.Unlock()
			}
			took[n] = time.Since(start).Round(time.Second)
		})
	}
	wg.Wait()
	fmt.Println("lane times:", took)
	if len(failed) > 0 {
		return fmt.Errorf("failed:\n  %s", strings.Join(failed, "\n  "))
	}
	return nil
}

func runTest(ctx context.Context, name, binary string, output io.Writer) error {
	if ctx.Err() != nil {
		return fmt.Errorf("not started: %w", context.Cause(ctx))
	}
	if harness.TimeIsUp() {
		report(output, "SKIP", name, harness.TimeIsUpReason)
		return nil
	}
	if isLeftOut(name) {
		if slices.Contains(slowTests, name) {
			report(output, "SKIP", name, "too slow for make test; run make soak NAME=slow, or select it with -run")
		}
		return nil
	}
	selected := testFlag[string]("run")
	pattern := "^" + name + "$"
	if _, subtests, ok := strings.Cut(selected, "/"); ok {
		pattern += "/" + subtests
	}
	args := []string{"-test.run=" + pattern, "-test.count=1"}
	if deadline, ok := ctx.Deadline(); ok {
		args = append(args, "-test.timeout="+max(time.Second, time.Until(deadline)).String())
	}
	return runAlone(selfCommand(output, args...), binary, name)
}

// selfCommand returns a command that runs this test binary again, in a new network namespace if possible.
func selfCommand(output io.Writer, overrides ...string) *exec.Cmd {
	command := exec.Command
	if netnsAvailable() {
		command = netnsCommand
	}
	c := command(os.Args[0], slices.Concat(os.Args[1:], []string{"-test.testlogfile="}, overrides)...)
	c.Stdout = output
	return c
}

// runAlone runs c, which executes this test binary, with a new playground. c.Env is added to the environment, and all
// output goes to c.Stdout. The playground is removed even if c panics.
func runAlone(c *exec.Cmd, binary, name string) error {
	dir, err := publicTempDir()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c.Env = slices.Concat(os.Environ(), c.Env,
		[]string{binaryEnv + "=" + binary, dirEnv + "=" + dir, "GORACE=atexit_sleep_ms=0"})
	c.Stderr, c.WaitDelay = c.Stdout, 5*time.Second // a process that the test has left may hold the pipe
	err = c.Run()
	markers, _ := filepath.Glob(dir + "/*/" + markerFile) // well formed
	for _, marker := range slices.Backward(markers) {     // a recovered playground writes to the first one's repository
		logs, problem := newPlayground(binary, filepath.Dir(marker)).remove()
		if problem != nil {
			report(c.Stdout, "FAIL", name+":daemons", problem.Error())
		} else if err != nil {
			report(c.Stdout, "FAIL", name+":daemons", logs)
		}
		err = cmp.Or(err, problem)
	}
	return err
}

// report prints text as the output of a test with the given result, so that go test -json attributes it.
func report(w io.Writer, result, name, text string) {
	frame := ""
	if flag.Lookup("test.v").Value.String() == "test2json" {
		frame = "\x16"
	}
	fmt.Fprintf(w, "%s=== RUN   %s\n%s\n%[1]s--- %[4]s: %[2]s (0.00s)\n", frame, name, text, result)
	if frame != "" {
		fmt.Fprintf(w, "%s=== NAME  \n", frame) // what follows belongs to no test
	}
}

// publicTempDir creates a directory that the user postgres can reach.
func publicTempDir() (string, error) {
	dir, err := os.MkdirTemp("", "pgctl-e2e-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}
