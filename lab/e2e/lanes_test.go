package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	ossignal "os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/released"
	"github.com/pgctl/pgctl/lab/suite"
	"github.com/pgctl/pgctl/system/process"
)

const (
	// lanesEnv overrides how many tests run at once at most.
	lanesEnv = "PGCTL_E2E_LANES"
	// raceEnv, if not empty, builds pgctl with the race detector.
	raceEnv = "PGCTL_E2E_RACE"
	// prebuiltEnv is the absolute path of a pgctl to test instead, such as one from before a fix.
	prebuiltEnv = "PGCTL_E2E_PREBUILT"
)

// Environment variables of the process that runs one test.
const (
	binaryEnv = "PGCTL_E2E_BINARY"
	dirEnv    = "PGCTL_E2E_DIR" // holds the test's playground and other files
)

// The tests mostly wait, so minLanes of them always run at once. More start while the CPUs have time to spare.
const minLanes = 3

// laneMemory is the memory that a test may take with its files, in bytes.
const laneMemory = 2 << 30

func defaultLanes() int {
	fitting := int(process.Memory(os.Getpid()).LeftBytes / laneMemory)
	return max(min(4*runtime.GOMAXPROCS(0), fitting, 8), 1)
}

var withRace = os.Getenv(raceEnv) != ""

// netnsCommand returns a command that runs in a new network namespace, where the playground's addresses are
// free.
func netnsCommand(name string, args ...string) *exec.Cmd {
	shell := []string{"sh", "-c", `ip link set lo up && exec "$0" "$@"`, name}
	return unshareCommand("--net", append(shell, args...)...)
}

var netnsAvailable = sync.OnceValue(func() bool { return netnsCommand("true").Run() == nil })

func testFlag[T any](name string) T { return flag.Lookup("test." + name).Value.(flag.Getter).Get().(T) }

// TestMain runs each test in a process of its own, in a new network namespace.
func TestMain(m *testing.M) {
	flag.Parse()

	var err error
	switch {
	case testFlag[string]("list") != "" || testing.Short():
		m.Run()
	case os.Getenv(dirEnv) != "":
		err = runChild(m)
	default:
		err = runAll()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runChild runs the one test, or the benchmarks, for which runAlone has started this process.
func runChild(m *testing.M) error {
	testbed = newPlayground(os.Getenv(binaryEnv), filepath.Join(os.Getenv(dirEnv), "playground"))
	if testFlag[string]("bench") != "" { // a test starts the playground in its declaration
		if err := startPlayground(); err != nil {
			return err
		}
	}

	m.Run()
	return nil
}

func runAll() error {
	if testFlag[string]("bench") == "" { // benchmarks measure the disk of TMPDIR
		if err := enterMountNamespace(); err != nil {
			return err
		}
	}

	// The tests' processes get the signal too. This one stays to remove their playgrounds.
	ctx, stop := ossignal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if limit := testFlag[time.Duration]("timeout"); limit > 0 {
		ctx, stop = context.WithTimeout(ctx, limit)
		defer stop()
	}

	dir, err := publicTempDir("")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "pgctl")
	if err := buildPgctl(binary); err != nil {
		return err
	}
	if testFlag[string]("bench") != "" {
		return runAlone(selfCommand(os.Stdout), binary, "Benchmark")
	}

	tests, err := selectTests()
	if err != nil {
		return err
	}
	if len(tests) == 0 {
		fmt.Println("testing: warning: no tests to run") // go test looks for this line
	}
	if slices.ContainsFunc(tests, func(test suite.Test) bool { return !test.MainPath }) {
		_ = released.First.DownloadModules(ctx) // tests have no network; one that builds the release reports a failure
	}
	tests = slices.Repeat(tests, int(testFlag[uint]("count")))

	lanes, err := countLanes()
	if err != nil {
		return err
	}
	return runLanes(ctx, tests, min(lanes, len(tests)), binary)
}

// countLanes returns how many tests may run at once. It fails if lanesEnv is invalid.
func countLanes() (int, error) {
	lanes, err := strconv.Atoi(cmp.Or(os.Getenv(lanesEnv), strconv.Itoa(defaultLanes())))
	if err != nil || lanes < 1 {
		return 0, fmt.Errorf("%s must be a positive integer", lanesEnv)
	}
	if !netnsAvailable() {
		return 1, nil
	}
	return lanes, nil
}

// buildPgctl puts the program under test at binary, where the user postgres can run it.
func buildPgctl(binary string) error {
	build := exec.Command("go", "build", "-race="+strconv.FormatBool(withRace), "-ldflags=-s -w", "-o", binary,
		"github.com/pgctl/pgctl/cmd/pgctl")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if withRace {
		build.Env = append(build.Env, "CGO_ENABLED=1")
	}
	if prebuilt := os.Getenv(prebuiltEnv); prebuilt != "" {
		build = exec.Command("install", prebuilt, binary)
	}

	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	return nil
}

// runLanes starts the tests in order, each as soon as a lane is free. The output of a test is printed when it ends, or
// at once if there is only one lane.
func runLanes(ctx context.Context, tests []suite.Test, lanes int, binary string) error {
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		failures []error
	)
	occupied := make(chan struct{}, lanes)
	for _, test := range tests {
		occupied <- struct{}{}
		if harness.TimeIsUp() {
			break
		}
		awaitIdleCPU(func() bool { return len(occupied) > minLanes && ctx.Err() == nil })
		wg.Go(func() {
			var buffer bytes.Buffer
			output := io.Writer(&buffer)
			if lanes == 1 {
				output = os.Stdout
			}
			err := runTest(ctx, test.Name, binary, output)
			<-occupied

			mu.Lock()
			defer mu.Unlock()
			_, _ = buffer.WriteTo(os.Stdout)
			if err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", test.Name, err))
			}
		})
	}

	wg.Wait()
	return errors.Join(failures...)
}

// awaitIdleCPU waits, as long as needed holds, for a second in which half a CPU was idle.
func awaitIdleCPU(needed func() bool) {
	for needed() {
		before := idleSeconds()
		time.Sleep(time.Second)
		if idleSeconds()-before >= 0.5 {
			return
		}
	}
}

// idleSeconds returns the idle time of all CPUs since the boot, or 0 if it is unknown. See proc_uptime(5).
func idleSeconds() float64 {
	var uptime, idle float64
	text, _ := os.ReadFile("/proc/uptime")
	_, _ = fmt.Sscan(string(text), &uptime, &idle)
	return idle
}

// testTimeout ends a test that hangs, unless -timeout limits the whole run.
const testTimeout = 30 * time.Minute

func runTest(ctx context.Context, name, binary string, output io.Writer) error {
	if ctx.Err() != nil {
		return fmt.Errorf("not started: %w", context.Cause(ctx))
	}

	function, subtest, _ := strings.Cut(name, "/")
	pattern := "^" + function + "$"
	if subtest != "" {
		pattern += "/^" + subtest + "$"
	} else if _, subtests, ok := strings.Cut(testFlag[string]("run"), "/"); ok {
		pattern += "/" + subtests
	}

	timeout := testTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Second, time.Until(deadline))
	}
	command := selfCommand(output, "-test.run="+pattern, "-test.count=1", "-test.timeout="+timeout.String())
	return runAlone(command, binary, name)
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
	dir, remove, err := scratchDir(name)
	if err != nil {
		return err
	}
	defer remove()

	c.Env = slices.Concat(os.Environ(), c.Env,
		[]string{binaryEnv + "=" + binary, dirEnv + "=" + dir, "GORACE=atexit_sleep_ms=0"})
	c.Stderr, c.WaitDelay = c.Stdout, 5*time.Second // a process that the test has left may hold the pipe
	err = c.Run()

	var logs strings.Builder
	markers, _ := filepath.Glob(dir + "/*/" + markerFile) // well formed
	for _, marker := range slices.Backward(markers) {     // a recovered playground writes to the first one's repository
		text, problem := newPlayground(binary, filepath.Dir(marker)).remove()
		logs.WriteString(text)
		err = errors.Join(err, problem)
	}
	if err != nil {
		reportFailure(c.Stdout, name+"/daemons", logs.String()+err.Error())
	}
	return err
}

// reportFailure prints text as the output of a failed test, so that go test -json attributes it.
func reportFailure(w io.Writer, name, text string) {
	frame := ""
	if flag.Lookup("test.v").Value.String() == "test2json" {
		frame = "\x16"
	}
	fmt.Fprintf(w, "%s=== RUN   %s\n%s\n%[1]s--- FAIL: %[2]s (0.00s)\n", frame, name, text)
	if frame != "" {
		fmt.Fprintf(w, "%s=== NAME  \n", frame) // what follows belongs to no test
	}
}
