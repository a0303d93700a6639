package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

// defaultLanes is the number of lanes unless lanesEnv overrides it. A lane is a test process with its own
// playground and network namespace. The tests mostly wait, so there can be more lanes than CPUs.
const defaultLanes = 3

const lanesEnv = "PGCTL_E2E_LANES"

// Environment variables passed to a lane: the binary under test, the test names, and the directory in which
// lanes claim tests.
const (
	binaryEnv = "PGCTL_E2E_BINARY"
	testsEnv  = "PGCTL_E2E_TESTS"
	claimsEnv = "PGCTL_E2E_CLAIMS"
)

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

func netnsAvailable() bool { return netnsCommand("true").Run() == nil }

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	flag.Parse()
	if flag.Lookup("test.list").Value.String() != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "pgctl-e2e-")
	if err == nil {
		err = os.Chmod(dir, 0o755) // the user postgres must reach it
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binary := os.Getenv(binaryEnv)
	if binary != "" {
		return runInPlayground(m, binary, dir)
	}
	binary = filepath.Join(dir, "pgctl")
	build := exec.Command("go", "build", "-o", binary, "github.com/pgctl/pgctl/cmd/pgctl")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n%s\n", strings.Join(build.Args, " "), err, out)
		return 1
	}
	if tests := selectedTests(); len(tests) > 1 && netnsAvailable() {
		return runLanes(tests, binary, dir)
	}
	return runInPlayground(m, binary, dir)
}

// selectedTests returns the tests that match -test.run, or nil if it selects subtests.
func selectedTests() []string {
	pattern := flag.Lookup("test.run").Value.String()
	if strings.Contains(pattern, "/") {
		return nil
	}
	listed, err := exec.Command(os.Args[0], "-test.list", cmp.Or(pattern, ".")).Output()
	if err != nil {
		return nil
	}
	return strings.Fields(string(listed))
}

// runLanes distributes tests over parallel lanes. The first lane's output is streamed; the rest is printed at
// the end.
func runLanes(tests []string, binary, dir string) (status int) {
	lanes, err := strconv.Atoi(cmp.Or(os.Getenv(lanesEnv), strconv.Itoa(defaultLanes)))
	if err != nil || lanes < 1 {
		fmt.Fprintf(os.Stderr, "%s must be a positive integer\n", lanesEnv)
		return 1
	}
	lanes = min(lanes, len(tests))
	claimsDir := filepath.Join(dir, "claims")
	if err := os.Mkdir(claimsDir, 0o700); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	var wg sync.WaitGroup
	output, failed := make([]bytes.Buffer, lanes), make([]error, lanes)
	for n := range lanes {
		lane := netnsCommand(os.Args[0], append(os.Args[1:len(os.Args):len(os.Args)], "-test.testlogfile=")...)
		lane.Env = append(os.Environ(),
			binaryEnv+"="+binary, testsEnv+"="+strings.Join(tests, " "), claimsEnv+"="+claimsDir)
		lane.Stdout, lane.Stderr = &output[n], &output[n]
		if n == 0 {
			lane.Stdout, lane.Stderr = os.Stdout, os.Stderr
		}
		wg.Go(func() { failed[n] = lane.Run() })
	}
	wg.Wait()
	for n := range lanes {
		_, _ = os.Stdout.Write(output[n].Bytes())
		if failed[n] != nil {
			status = 1
		}
	}
	return status
}

// runUnclaimed claims and runs tests one at a time until none is left. Outside a lane it runs all selected
// tests.
func runUnclaimed(m *testing.M) (status int) {
	claimsDir := os.Getenv(claimsEnv)
	if claimsDir == "" {
		return m.Run()
	}
	start, limit := time.Now(), flag.Lookup("test.timeout").Value.(flag.Getter).Get().(time.Duration)
	for name := range strings.FieldsSeq(os.Getenv(testsEnv)) {
		entry, err := os.OpenFile(filepath.Join(claimsDir, name), os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err == nil {
			left := max(time.Second, limit-time.Since(start)) // the timeout covers the whole lane
			err = errors.Join(entry.Close(),
				flag.Set("test.run", "^"+name+"$"), flag.Set("test.timeout", left.String()))
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		awaitHosts()
		status = max(status, m.Run())
	}
	return status
}

// awaitHosts waits until the hosts that the previous test restarted send heartbeats, so that placement does not depend
// on the order of the tests. It gives up silently: a host that stays down fails the tests that need it.
func awaitHosts() {
	_ = harness.Poll(context.Background(), 15*time.Second, "heartbeats", func(context.Context) error {
		var hosts []api.HostDetail
		out, _ := runCLI("", "hosts", "-o", "json")
		err := json.Unmarshal([]byte(out), &hosts)
		for _, h := range hosts {
			if h.HeartbeatAgeMs == nil || *h.HeartbeatAgeMs > 1000 {
				return fmt.Errorf("no heartbeat from %s", h.Name)
			}
		}
		return err
	})
}
