package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// Writer settings. The timeouts are short so that the write gap measures the cluster, not the client.
const (
	connections    = 4
	writeInterval  = 20 * time.Millisecond // leaves CPU time for the hosts, which share the machine
	connectTimeout = 250 * time.Millisecond
	writeTimeout   = time.Second
)

// Scenario is a fault and its expected outcome. Every scenario also requires that no acknowledged row is lost, that no
// two instances accept writes concurrently, and that pgctl keeps the promises of package promise.
type Scenario struct {
	Name       string
	Short      bool // runs with PGCTL_LAB=short, as part of make test AREA=hosts
	NoFailover bool // the fault must not cause a failover
	// MaxGap is the longest allowed pause in writes. It is generous to tolerate busy machines;
	// docs/benchmarks.md has the targets.
	MaxGap time.Duration

	// causes lists the codes that name the fault. If there is none, new clients must never fail for ten seconds.
	causes    codes
	victim    role // selects run.victim, and where the primary is when the fault begins
	faultless bool // fault does only ordinary work, which must cause no problem and no error event
	noQuorum  bool // the fault leaves Raft without a quorum, so no events and webhooks are due

	placement  placement
	fileSystem hosts.FileSystem // if the fault needs a certain one
	size       int              // number of instances; 0 means 3
	settings   string           // see clusterSpec
	durability string           // see clusterSpec
	extra      string           // see clusterSpec
	extraPgctl string           // see clusterSpec
	fresh      bool             // needs a newly created cluster
	spoils     bool             // no other scenario can use the cluster afterwards

	longWriteTimeout bool // the writer waits for slow commits instead of reconnecting
	// route, if set, selects the writer's connection string instead of what pgctl dsn prints.
	route api.DSNRequest
	// proxy, if not nil, starts a proxy between the writer and the cluster, which runs until end is called.
	proxy func(context.Context, *run) (dsn string, end func(), err error)
	// prepare, if not nil, runs before the clients start and before anything is judged. The cluster must accept writes
	// afterwards. Problems that it leaves count as part of the fault.
	prepare fault
	fault   fault
}

type codes = []model.ProblemCode

// Result is the outcome of one run of a scenario.
type Result struct {
	Scenario
	Acknowledged int           // rows whose commit was acknowledged
	Unknown      int           // rows whose outcome the writer never learned
	Gap          time.Duration // longest time without an acknowledged row
	GapBegan     time.Time
	Lost         int      // acknowledged rows that are missing
	SplitBrain   []string // describes instances that accepted writes concurrently
	Moved        bool     // an instance was promoted
	Duration     time.Duration
	Promotions   []string // messages of primary.serving events, which give the duration of each phase
	Failure      error    // nil if the run passed
}

// run is the state of a scenario in progress.
type run struct {
	*Env
	dir    string
	before state  // at the start of the fault, or of its current stage
	victim member // the instance that had the role Scenario.victim at the start of the fault
	since  uint64 // store index at the start of the fault
	client *writer.Writer
	paused atomic.Bool                                              // pauses the writer
	lookup func(ctx context.Context, host string) ([]string, error) // the writer's resolver; may be nil
	route  api.DSNRequest                                           // of the scenario

	application *pgx.ConnConfig // known before the fault, which may take the API away
}

func dialWithTimeout(lab *hosts.Lab) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		timeoutCtx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return lab.Dial(timeoutCtx, network, address)
	}
}

// Run runs a scenario and heals the lab afterwards. It logs every acknowledged row in dir and, on failure,
// saves diagnostics there.
func (env *Env) Run(ctx context.Context, s Scenario, dir string) Result {
	start := time.Now()
	result := Result{Scenario: s}
	r := &run{Env: env, dir: dir, route: s.route}
	result.Failure = r.execute(ctx, s, &result)
	if result.Failure != nil {
		// The failure may be that ctx expired.
		timeoutCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), waitTimeout)
		defer cancel()
		result.Failure = errors.Join(result.Failure, env.collectDiagnostics(timeoutCtx, filepath.Join(dir, "end")))
	}
	result.Duration = time.Since(start)
	return result
}

// Reset heals the lab and deletes the cluster under test, so that the next scenario creates a new one. It tries to
// delete the cluster even if healing fails, and returns both errors.
func (env *Env) Reset(ctx context.Context) error {
	return errors.Join(env.heal(ctx), env.deleteCluster(ctx))
}

func (r *run) execute(ctx context.Context, s Scenario, result *Result) error {
	if err := r.prepareCluster(ctx, s); err != nil {
		return fmt.Errorf("before the fault: %w", err)
	}

	dsn, end, err := r.startWorkload(ctx, s)
	if err != nil {
		return err
	}
	defer end()
	file, err := os.Create(filepath.Join(r.dir, "acknowledged"))
	if err != nil {
		return err
	}
	defer file.Close()
	if err := r.startWriter(ctx, dsn, file, s.longWriteTimeout); err != nil {
		return err
	}

	r.paused.Store(r.Load == NoWrites)
	failure := s.fault(ctx, r)
	if failure == nil {
		result.Moved, failure = r.moved(ctx)
	}
	if failure != nil { // collect while the fault is still in effect
		failure = errors.Join(failure, r.collectDiagnostics(ctx, filepath.Join(r.dir, "fault")))
	}

	failure = errors.Join(failure, r.endFault(ctx))
	if failure == nil {
		result.Moved, failure = r.moved(ctx) // healing can also trigger a failover
	}

	report := r.client.Stop()
	result.Acknowledged = report.Acknowledged
	result.Unknown = report.Unknown
	result.Gap = report.LongestGap
	result.GapBegan = report.GapBegan
	result.SplitBrain = report.SplitBrain
	missing, err := r.client.Missing(ctx)
	result.Lost = len(missing)
	result.Promotions = r.promotions(ctx)
	return errors.Join(failure, err, result.verify())
}

// prepareCluster provides a healthy cluster for s, reusing the current one if possible.
func (r *run) prepareCluster(ctx context.Context, s Scenario) error {
	wanted := clusterSpec{
		placement:  s.placement,
		size:       s.size,
		settings:   s.settings,
		durability: s.durability,
		extraPgctl: s.extraPgctl,
		extra:      s.extra,
	}
	if wanted.size == 0 {
		wanted.size = 3
	}

	if s.fresh || r.cluster == "" || r.clusterSpec != wanted {
		return r.createCluster(ctx, wanted)
	}
	return r.WaitHealthy(ctx)
}

// startWriter starts the writer, waits for its first rows and records the state before the fault.
func (r *run) startWriter(ctx context.Context, dsn string, journal io.Writer, longTimeout bool) (err error) {
	timeout := writeTimeout
	if longTimeout {
		timeout = waitTimeout
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	r.client, err = writer.Start(timeoutCtx, writer.Config{
		DSN:            dsn,
		Connections:    connections,
		Interval:       writeInterval,
		Dial:           r.Lab.Dial,
		Lookup:         r.lookup,
		ConnectTimeout: connectTimeout,
		WriteTimeout:   timeout,
		Journal:        journal,
		Paused:         r.paused.Load,
		Pooled:         r.route.Pooler,
	})
	if err != nil {
		return err
	}

	err = r.waitForWrites(ctx)
	if err == nil {
		r.before, err = r.observe(ctx)
		r.since = r.before.detail.Index
	}
	if err != nil {
		r.client.Stop()
	}
	return err
}

// promotions returns the messages of the primary.serving events since the fault began. They are
// informational, so errors are ignored.
func (r *run) promotions(ctx context.Context) []string {
	events, err := r.api.Events(ctx, r.cluster, r.since)
	if err != nil {
		return nil
	}

	var output []string
	for _, e := range events.Events {
		if e.Kind == "primary.serving" {
			output = append(output, e.Message)
		}
	}
	return output
}

// endFault heals the lab and waits until the cluster is healthy and accepts writes.
func (r *run) endFault(ctx context.Context) error {
	if err := r.heal(ctx); err != nil {
		return err
	}
	if err := r.WaitHealthy(ctx); err != nil {
		return err
	}
	r.paused.Store(false)
	return r.waitForWrites(ctx)
}

// verify checks the measurements against the scenario's expectations.
func (r *Result) verify() error {
	var failures []error
	if r.Lost > 0 {
		failures = append(failures, fmt.Errorf("%d acknowledged rows are lost", r.Lost))
	}
	for _, splitBrain := range r.SplitBrain {
		failures = append(failures, errors.New(splitBrain))
	}
	if r.NoFailover && r.Moved {
		failures = append(failures, errors.New("unexpected failover"))
	}
	if r.Gap > r.MaxGap {
		failures = append(failures,
			fmt.Errorf("writes paused for %s, more than %s", r.Gap.Round(time.Millisecond), r.MaxGap))
	}
	return errors.Join(failures...)
}

// waitForWrites waits until new rows are acknowledged. It returns at once if the writer is paused.
func (r *run) waitForWrites(ctx context.Context) error {
	if r.paused.Load() {
		return nil
	}
	return harness.WaitForWrites(ctx, r.client, waitTimeout)
}

// moved waits for a primary and reports whether any instance, including the original primary, was promoted
// since the fault began.
func (r *run) moved(ctx context.Context) (moved bool, err error) {
	err = r.poll(ctx, "a primary", func(ctx context.Context) error {
		now, err := r.observe(ctx)
		if err != nil {
			return err
		}
		if now.primary.incarnation == "" {
			return errors.New("the cluster has no primary")
		}
		moved = len(now.detail.Leadership.History) != len(r.before.detail.Leadership.History)
		return nil
	})
	return moved, err
}

// exec runs a command on h. The error includes the command's output.
func (r *run) exec(ctx context.Context, h hosts.Host, args ...string) error {
	if out, err := r.Lab.Exec(ctx, h, args...); err != nil {
		return fmt.Errorf("%s: %v: %w: %s", h.Name, args, err, out)
	}
	return nil
}
