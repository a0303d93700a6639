package scenario_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

// TestScenarios runs the scenarios and prints each result as it ends, and then a table. It is configured
// by environment variables:
//
//	PGCTL_LAB          short (one failover), all, or a regular expression for scenario names
//	PGCTL_LAB_LOAD     idle (default), pgbench or none
//	PGCTL_LAB_MIX      a duration; injects random faults for that long instead
//	PGCTL_LAB_REVERTS  a number; runs that many rounds of random reverts instead
//	PGCTL_LAB_SEED     seed for either
//	PGCTL_LAB_BINARY   pgctl binary to test instead of building one
//	PGCTL_LAB_RESULTS  file that collects the results of several runs for the table
//	PGCTL_LAB_NAME     lab name; labs with different names can run concurrently
//	PGCTL_LAB_PARALLEL number of labs that share the scenarios; default 1
//	PGCTL_LAB_FS       file system of the data disks: xfs (default) or ext4
//	PGCTL_LAB_OUTPUT   directory for timelines and diagnostics; by default they are kept only after a failure
//	PGCTL_LAB_SUITES   Debian release of the hosts: bookworm (default), trixie, or a list as in hosts.Config
func TestScenarios(t *testing.T) {
	if os.Getenv("PGCTL_LAB") == "" {
		t.Skip(skipUnlessAll)
	}
	requireLab(t)
	journal := cmp.Or(os.Getenv("PGCTL_LAB_RESULTS"), filepath.Join(t.TempDir(), "results"))
	if list, load, limit := selectScenarios(t); len(list) > 0 {
		runScenarios(t, list, worker{load: load, limit: limit, journal: journal})
	}
	all, err := scenario.Records[scenario.Record](journal)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("\n%s\n", scenario.Table(all))
}

// runScenarios spreads list over copies of a worker.
func runScenarios(t *testing.T, list []scenario.Scenario, template worker) {
	labs, err := strconv.Atoi(cmp.Or(os.Getenv("PGCTL_LAB_PARALLEL"), "1"))
	if err != nil || labs < 1 {
		t.Fatal("PGCTL_LAB_PARALLEL must be a positive number")
	}
	template.programs = buildLabPrograms(t)
	template.out = os.Getenv("PGCTL_LAB_OUTPUT")
	if template.out == "" {
		template.out = diagnosticsDir(t)
	}

	// The hosts would outlive the test. SIGPIPE follows when go test has exited first.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	queue := scenario.NewQueue(list)
	var workers sync.WaitGroup
	for n := range min(labs, len(list)) {
		w := template
		w.name = labName("pgctl-test")
		if n > 0 {
			w.name += fmt.Sprint("-", n)
		}
		workers.Go(func() { w.work(ctx, t, queue) })
	}
	workers.Wait()
}

// worker runs scenarios in one lab at a time.
type worker struct {
	name     string // of the lab
	programs labPrograms
	load     scenario.Load
	limit    time.Duration // per scenario
	out      string        // has a directory for each scenario
	journal  string

	current *testing.T
	env     *scenario.Env // nil unless the lab is fit for a scenario
	layout  scenario.Layout
}

func (w *worker) work(ctx context.Context, t *testing.T, queue *scenario.Queue) {
	for s := range queue.Share() {
		if ctx.Err() != nil {
			t.Error("interrupted")
			break
		}
		t.Run(s.Name, func(t *testing.T) { w.run(ctx, t, s) })
	}

	w.abandonLab()
	if err := hosts.Remove(ctx, w.name); err != nil {
		t.Error(err)
	}
}

func (w *worker) run(ctx context.Context, t *testing.T, s scenario.Scenario) {
	skipIfTimeIsUp(t)
	w.current = t
	dir := filepath.Join(w.out, regexp.MustCompile(`[^a-zA-Z0-9]+`).ReplaceAllString(s.Name, "-"))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}

	r := scenario.Result{Scenario: s, Failure: w.ensureLab(ctx, s.Layout())}
	if r.Failure == nil {
		ctx, cancel := context.WithTimeout(ctx, w.limit)
		defer cancel()
		r = w.env.Run(ctx, s, dir)
	}
	if !r.Recovered {
		w.abandonLab()
	}

	fmt.Printf("%s, %s\n", scenario.Summary(r), dir)
	if r.Failure != nil {
		t.Error(r.Failure)
	}
	if err := scenario.AppendResult(w.journal, w.load, r); err != nil {
		t.Error(err)
	}
}

func (w *worker) logf(format string, args ...any) { w.current.Logf(format, args...) }

// ensureLab replaces the lab unless it is fit and has the layout.
func (w *worker) ensureLab(ctx context.Context, layout scenario.Layout) error {
	if w.env != nil && w.layout == layout {
		return nil
	}
	w.abandonLab()

	start := time.Now()
	lab, err := w.programs.boot(ctx, layout.Config(w.name, hosts.FileSystem(os.Getenv("PGCTL_LAB_FS"))), w.logf)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, w.limit)
	defer cancel()
	if err := scenario.Install(ctx, lab, w.programs.pgctl); err != nil {
		return err
	}
	env, err := scenario.New(lab, w.logf)
	if err != nil {
		return err
	}
	w.logf("lab %s is up after %.0f s", w.name, time.Since(start).Seconds())

	env.Load = w.load
	env.LabProgram = w.programs.router
	w.env = env
	w.layout = layout
	return nil
}

func (w *worker) abandonLab() {
	if w.env != nil {
		w.env.Close()
		w.env = nil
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
		return []scenario.Scenario{scenario.RandomSequence(labSeed(), duration)}, load, duration + limit
	}
	if text := os.Getenv("PGCTL_LAB_REVERTS"); text != "" {
		rounds, err := strconv.Atoi(text)
		if err != nil || rounds < 1 {
			t.Fatal("PGCTL_LAB_REVERTS must be a positive number")
		}
		limit += time.Duration(rounds) * 2 * time.Minute
		return []scenario.Scenario{scenario.RandomReverts(labSeed(), rounds)}, load, limit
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

// labSeed returns PGCTL_LAB_SEED, or else a new seed.
func labSeed() uint64 {
	seed, err := strconv.ParseUint(os.Getenv("PGCTL_LAB_SEED"), 10, 64)
	if err != nil {
		return uint64(time.Now().Unix())
	}
	return seed
}

// startLab boots a lab that is removed when the test ends, unless PGCTL_LAB_KEEP is set.
func startLab(t *testing.T, config hosts.Config) (lab *hosts.Lab, pgctl string) {
	t.Helper()
	programs := buildLabPrograms(t)
	removeLabAtEnd(t, config.Name)

	lab, err := programs.boot(t.Context(), config, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	return lab, programs.pgctl
}

func removeLabAtEnd(t *testing.T, name string) {
	t.Cleanup(func() {
		if os.Getenv("PGCTL_LAB_KEEP") != "" {
			return
		}
		if err := hosts.Remove(t.Context(), name); err != nil {
			t.Error(err)
		}
	})
}

// labPrograms holds the paths of the binaries that a lab needs.
type labPrograms struct{ router, pgctl string }

func buildLabPrograms(t *testing.T) labPrograms {
	t.Helper()
	programs := labPrograms{router: build(t, "lab/cmd/lab"), pgctl: os.Getenv("PGCTL_LAB_BINARY")}
	if programs.pgctl == "" {
		programs.pgctl = build(t, "cmd/pgctl")
	}
	return programs
}

// boot starts a new lab in place of any with that name.
func (p labPrograms) boot(ctx context.Context, config hosts.Config, logf func(string, ...any)) (*hosts.Lab, error) {
	if err := hosts.Remove(ctx, config.Name); err != nil {
		return nil, err
	}
	return p.resume(ctx, config, logf)
}

// resume is like boot, but starts a lab with that name if there is one. Its running hosts keep their daemons.
func (p labPrograms) resume(ctx context.Context, config hosts.Config, logf func(string, ...any)) (*hosts.Lab, error) {
	if config.Suites == nil {
		config.Suites = hosts.ParseSuites(os.Getenv("PGCTL_LAB_SUITES"))
	}

	binaries := hosts.Binaries{Pgctl: p.pgctl, Router: []string{p.router, "-name", config.Name, "route"}}
	return hosts.Up(context.WithoutCancel(ctx), config, binaries, logf)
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

const skipUnlessAll = "slow and needs root; set PGCTL_LAB=all or run make test-all"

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
