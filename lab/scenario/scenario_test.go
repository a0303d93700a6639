package scenario_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

// TestScenarios runs the scenarios on six hosts in three data centers and prints a table of results. It is configured
// by environment variables:
//
//	PGCTL_LAB          short (one failover), all, or a regular expression for scenario names
//	PGCTL_LAB_LOAD     idle (default), pgbench or none
//	PGCTL_LAB_MIX      a duration; injects random faults for that long instead
//	PGCTL_LAB_SEED     seed for PGCTL_LAB_MIX
//	PGCTL_LAB_BINARY   pgctl binary to test instead of building one
//	PGCTL_LAB_RESULTS  file that collects the results of several runs for the table
//	PGCTL_LAB_NAME     lab name; labs with different names can run concurrently
//	PGCTL_LAB_SUITES   Debian release of the hosts: bookworm (default), trixie, or a list as in hosts.Config
func TestScenarios(t *testing.T) {
	if os.Getenv("PGCTL_LAB") == "" {
		t.Skip(skipUnlessAll)
	}
	requireLab(t)
	journal := cmp.Or(os.Getenv("PGCTL_LAB_RESULTS"), filepath.Join(t.TempDir(), "results"))
	if list, load, limit := selectScenarios(t); len(list) > 0 {
		lab, _ := startLab(t, hosts.Config{Name: labName("pgctl-test"), Sites: []int{2, 2, 2}})
		env, err := scenario.New(lab, t.Logf)
		if err != nil {
			t.Fatal(err)
		}
		defer env.Close()
		env.Load = load
		out := diagnosticsDir(t)
		for _, s := range list {
			t.Run(s.Name, func(t *testing.T) { runScenario(t, env, s, limit, out, journal) })
		}
	}
	all, err := scenario.Records[scenario.Record](journal)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("\n%s\n", scenario.Table(all))
}

// runScenario runs s and keeps its diagnostics in a subdirectory of out.
func runScenario(t *testing.T, env *scenario.Env, s scenario.Scenario, limit time.Duration, out, journal string) {
	skipIfTimeIsUp(t)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	dir := filepath.Join(out, regexp.MustCompile(`[^a-zA-Z0-9]+`).ReplaceAllString(s.Name, "-"))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	r := env.Run(ctx, s, dir)
	t.Log(scenario.Summary(r))
	if err := scenario.AppendResult(journal, env.Load, r); err != nil {
		t.Error(err)
	}
	for _, output := range r.Promotions {
		t.Log(output)
	}
	if r.Failure == nil {
		return
	}
	t.Error(r.Failure)
	ctx, cancel = context.WithTimeout(context.WithoutCancel(t.Context()), 5*time.Minute)
	defer cancel()
	t.Logf("diagnostics are in %s", dir)
	if err := env.Reset(ctx); err != nil {
		t.Fatal(err)
	}
}

// selectScenarios returns the scenarios and load that the environment selects, and the timeout per scenario.
// With PGCTL_LAB=short, it reports the other scenarios as skipped.
func selectScenarios(t *testing.T) (list []scenario.Scenario, load scenario.Load, limit time.Duration) {
	t.Helper()
	load = scenario.Load(cmp.Or(os.Getenv("PGCTL_LAB_LOAD"), string(scenario.Idle)))
	limit = 10 * time.Minute
	if !slices.Contains([]scenario.Load{scenario.Idle, scenario.Pgbench, scenario.NoWrites}, load) {
		t.Fatalf("PGCTL_LAB_LOAD: unknown load %q", load)
	}
	if text := os.Getenv("PGCTL_LAB_MIX"); text != "" {
		duration, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("PGCTL_LAB_MIX: %v", err)
		}
		seed, err := strconv.ParseUint(os.Getenv("PGCTL_LAB_SEED"), 10, 64)
		if err != nil {
			seed = uint64(time.Now().Unix())
		}
		return []scenario.Scenario{scenario.RandomSequence(seed, duration)}, load, duration + limit
	}
	wanted := os.Getenv("PGCTL_LAB")
	pattern, err := regexp.Compile(wanted)
	if err != nil {
		t.Fatalf("PGCTL_LAB: %v", err)
	}
	for _, s := range scenario.All() {
		switch {
		case wanted == "short" && !s.Short:
			t.Run(s.Name, func(t *testing.T) { t.Skip(skipUnlessAll) })
		case load.Supports(s) && (wanted == "all" || wanted == "short" || pattern.MatchString(s.Name)):
			list = append(list, s)
		}
	}
	return list, load, limit
}

// startLab boots a lab that is removed when the test ends.
func startLab(t *testing.T, config hosts.Config) (lab *hosts.Lab, pgctl string) {
	t.Helper()
	router := build(t, "lab/cmd/lab")
	pgctl = os.Getenv("PGCTL_LAB_BINARY")
	if pgctl == "" {
		pgctl = build(t, "cmd/pgctl")
	}
	if config.Suites == nil {
		config.Suites = hosts.ParseSuites(os.Getenv("PGCTL_LAB_SUITES"))
	}
	ctx := context.WithoutCancel(t.Context())
	if old, err := hosts.Open(config.Name); err == nil { // left by a killed run
		if err := old.Down(ctx, true); err != nil {
			t.Fatal(err)
		}
	}
	binaries := hosts.Binaries{Pgctl: pgctl, Router: []string{router, "-name", config.Name, "route"}}
	lab, err := hosts.Up(ctx, config, binaries, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lab.Down(ctx, true); err != nil {
			t.Error(err)
		}
	})
	return lab, pgctl
}

// labName returns PGCTL_LAB_NAME, or fallback if it is not set.
func labName(fallback string) string { return cmp.Or(os.Getenv("PGCTL_LAB_NAME"), fallback) }

// build builds a static binary from a main package of this module and returns its path.
func build(t *testing.T, command string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), filepath.Base(command))
	c := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "github.com/pgctl/pgctl/"+command)
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return binary
}

const skipUnlessAll = "slow and needs root; set PGCTL_LAB=all or run make soak NAME=lab"

// requireFullLab skips the test unless PGCTL_LAB=all and this machine can run a lab.
func requireFullLab(t *testing.T) {
	t.Helper()
	if os.Getenv("PGCTL_LAB") != "all" {
		t.Skip(skipUnlessAll)
	}
	requireLab(t)
}

func skipIfTimeIsUp(t *testing.T) {
	t.Helper()
	if harness.TimeIsUp() {
		t.Skip(harness.TimeIsUpReason)
	}
}

func requireLab(t *testing.T) {
	t.Helper()
	testscope.NeedsServer(t)
	skipIfTimeIsUp(t)
	if missing := hosts.MissingPrerequisites(); len(missing) > 0 {
		t.Skipf("missing lab prerequisites: %s", strings.Join(missing, "; "))
	}
}

// diagnosticsDir returns a temporary directory that is kept if the test fails.
func diagnosticsDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "pgctl-lab-")
	if err == nil {
		err = os.Chmod(dir, 0o755) // PgBouncer does not run as root
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			_ = os.RemoveAll(dir)
		}
	})
	return dir
}
