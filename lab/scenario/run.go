package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/promise"
	"github.com/pgctl/pgctl/model"
)

// Writer settings. The timeouts are short so that the write gap measures the cluster, not the client.
const (
	connections    = 4
	writeInterval  = 50 * time.Millisecond // leaves CPU time for the hosts, which share the machine
	connectTimeout = 250 * time.Millisecond
	writeTimeout   = time.Second
)

const (
	quietTime       = 1500 * time.Millisecond // before the fault, for H3
	recoveryTimeout = 30 * time.Second        // after healing, until the remedy is run; see docs/guides/failover.md
)

// Scenario is a fault and its expected outcome. Every scenario also requires that no acknowledged row is lost, that no
// two instances accept writes concurrently, and that pgctl keeps the promises of package promise.
type Scenario struct {
	Name       string
	Short      bool // runs with PGCTL_LAB=short, as in CI
	NoFailover bool // the fault must not cause a failover
	// MaxGap is the longest allowed pause in writes. It is generous to tolerate busy machines;
	// docs/benchmarks.md has the measured gaps.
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
	heavy      bool             // takes so much CPU time that no other lab may run a scenario meanwhile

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
	Outage       time.Duration // longest time in which no new client could commit
	Reported     time.Duration // longest outage according to the events
	Recovered    bool          // the lab is fit for another scenario
	Failure      error         // nil if the run passed
}

// run is the state of a scenario in progress.
type run struct {
	*Env
	dir    string
	before state  // at the start of the fault, or of its current stage
	victim member // the instance that had the role Scenario.victim at the start of the fault
	since  uint64 // store index at the start of the recording
	client *writer.Writer
	paused atomic.Bool                                              // pauses the writer
	lookup func(ctx context.Context, host string) ([]string, error) // the writer's resolver; may be nil
	route  api.DSNRequest                                           // of the scenario

	excused     rows         // lost to a revert that left no copy of them
	fullReverts atomic.Int64 // of all hosts at once

	application *pgx.ConnConfig // known before the fault, which may take the API away
}

// Run runs a scenario in a lab of its Layout, and heals the lab afterwards. It saves the timeline and every
// acknowledged row in dir and, on failure, diagnostics.
func (env *Env) Run(ctx context.Context, s Scenario, dir string) Result {
	start := time.Now()
	env.recorder.record(func(t *promise.Timeline, _ time.Time) { *t = promise.Timeline{} })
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

func (r *run) execute(ctx context.Context, s Scenario, result *Result) error {
	if err := r.setUp(ctx, s); err != nil {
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
	stopRecording := r.startRecording(ctx)
	defer stopRecording()
	failure := r.injectFault(ctx, s)
	r.spoiled = s.spoils || failure != nil // it may not have cleaned up
	if failure != nil {                    // collect while the fault is still in effect
		failure = errors.Join(failure, r.collectDiagnostics(ctx, filepath.Join(r.dir, "fault")))
	}

	err = r.endFault(ctx)
	if err == nil {
		result.Moved, err = r.moved(ctx)
	}
	result.Recovered = err == nil
	return errors.Join(failure, err, r.judgeRows(ctx, result), r.judgePromises(ctx, result))
}

// setUp provides a healthy cluster for s, reusing the current one if possible.
func (r *run) setUp(ctx context.Context, s Scenario) error {
	if err := r.ensureWebhook(ctx); err != nil {
		return err
	}
	wanted := s.setup().cluster
	if !r.permanent && (s.fresh || r.spoiled || r.clusterSpec != wanted) {
		if err := r.createCluster(ctx, wanted); err != nil {
			return err
		}
	}

	if err := r.castVictim(ctx, s.victim); err != nil {
		return err
	}
	if err := r.setUpApplication(ctx); err != nil {
		return err
	}
	if err := r.waitForAgreement(ctx); err != nil || s.prepare == nil {
		return err
	}

	r.markInjection()
	return r.survive(ctx, s.prepare)
}

// applicationRoute is the virtual IP, unless the hosts are in several subnets or the scenario asks for their list.
func (r *run) applicationRoute() api.DSNRequest {
	if r.placement != asInProduction || r.route == viaHostList {
		return viaHostList
	}
	return viaVIP
}

func (r *run) setUpApplication(ctx context.Context) error {
	return r.poll(ctx, "a session of the application", func(ctx context.Context) error {
		dsn, err := r.routedDSN(ctx, r.applicationRoute(), api.DriverPgx)
		if err != nil {
			return err
		}
		r.application, err = pgx.ParseConfig(dsn)
		if err != nil {
			return err
		}
		r.application.DialFunc = r.Lab.Dial

		_, err = r.app(ctx, "create table if not exists new_clients (at timestamptz default now())")
		return err
	})
}

func (r *run) markInjection() {
	r.recorder.record(func(t *promise.Timeline, now time.Time) { t.Injected = now })
}

// injectFault runs the fault of s, and requires a primary while it is in effect.
func (r *run) injectFault(ctx context.Context, s Scenario) error {
	if err := harness.Sleep(ctx, quietTime); err != nil {
		return err
	}
	leader, err := r.RaftLeader(ctx)
	if err != nil {
		return err
	}
	r.logf("the victim is %s on %s, the primary is on %s, and %s leads Raft",
		r.victim.name, r.victim.host.Name, r.primaryHost().Name, leader.Name)
	if s.victim.leadsRaft() && leader.Name != r.victim.host.Name {
		return errors.New("the Raft leader has changed before the fault")
	}

	if !s.faultless && s.prepare == nil {
		r.markInjection()
	}
	if err := r.survive(ctx, s.fault); err != nil || s.noQuorum {
		return err
	}
	_, err = r.moved(ctx)
	return err
}

// survive turns a panic of f into an error, since it would end the other labs' scenarios and leave their hosts running.
func (r *run) survive(ctx context.Context, f fault) (err error) {
	defer func() {
		reason := recover()
		if reason != nil {
			err = fmt.Errorf("panic: %v\n%s", reason, debug.Stack())
		}
	}()
	return f(ctx, r)
}

// judgeRows stops the writer, and enters and verifies its measurements.
func (r *run) judgeRows(ctx context.Context, result *Result) error {
	running := r.client.Report() // includes a gap that has not ended
	result.Gap = running.LongestGap
	result.GapBegan = running.GapBegan

	report := r.client.Stop()
	result.Acknowledged = report.Acknowledged
	result.Unknown = report.Unknown
	result.SplitBrain = report.SplitBrain

	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	missing, err := r.client.Missing(ctx)
	result.Lost = len(missing)
	return errors.Join(err, result.verify())
}

// judgePromises saves and checks the timeline.
func (r *run) judgePromises(ctx context.Context, result *Result) error {
	timeline, err := r.finishTimeline(ctx)
	result.Outage = timeline.LongestOutage()
	result.Reported = timeline.LongestReported()
	return errors.Join(err,
		os.WriteFile(filepath.Join(r.dir, "timeline"), []byte(timeline.String()), 0o644),
		promise.Check(timeline, promise.Fault{Causes: result.causes, NoQuorum: result.noQuorum}))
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
		Excused:        func(id int64) bool { return r.excused.has(id) },
		Reverts:        r.fullReverts.Load,
		Pooled:         true, // neither the virtual IP nor a proxy identifies an instance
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

// endFault heals the lab and waits until the cluster accepts writes and is healthy. If new clients still fail after
// recoveryTimeout, it runs the remedy.
func (r *run) endFault(ctx context.Context) error {
	r.recorder.record(func(t *promise.Timeline, now time.Time) { t.Healed = now })
	if err := r.heal(ctx); err != nil {
		return err
	}

	r.paused.Store(false)
	if err := harness.Poll(ctx, recoveryTimeout, "service to return", r.commitAsNewClient); err != nil {
		r.logf("%v", err)
		if err := r.runRemedy(ctx); err != nil {
			return err
		}
		if err := harness.Poll(ctx, recoveryTimeout, "the remedy to work", r.commitAsNewClient); err != nil {
			return fmt.Errorf("H2: %w", err)
		}
	}

	for _, wait := range []func(context.Context) error{r.waitForHosts, r.waitForRecovery, r.waitForAgreement} {
		if err := wait(ctx); err != nil {
			return fmt.Errorf("after healing: %w", err)
		}
	}
	return r.waitForWrites(ctx)
}

// waitForRecovery is like WaitHealthy. If the fault has hit a scheduled drill, it repeats that as the status advises,
// since pgctl would do so only after minutes.
func (r *run) waitForRecovery(ctx context.Context) error {
	unhealthy := r.WaitHealthy(ctx)
	if unhealthy == nil {
		return nil
	}
	status, err := r.status(ctx)
	if err != nil || len(status.Problems) != 1 || status.Problems[0].Code != "drill-failed" {
		return unhealthy
	}

	r.logf("repeating the drill that has failed: %s", status.Problems[0].Reason)
	if err := r.admin(ctx, "backup", "verify", r.cluster); err != nil {
		return err
	}
	return r.WaitHealthy(ctx)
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
