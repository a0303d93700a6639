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

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// Writer settings. The timeouts are short so that the write gap measures the cluster, not the client.
const (
	connections    = 4
	writeEvery     = 20 * time.Millisecond // leaves CPU time for the hosts, which share the machine
	connectTimeout = 250 * time.Millisecond
	writeTimeout   = time.Second
)

// Scenario is a fault and its expected outcome. Every scenario also requires that no acknowledged row is lost
// and that no two instances accept writes concurrently.
type Scenario struct {
	Name  string
	Short bool // runs with PGCTL_LAB=short, as part of make test
	Stays bool // the fault must not cause a failover
	// MaxGap is the longest allowed pause in writes. It is generous to tolerate busy machines;
	// docs/benchmarks.md has the targets.
	MostGap  time.Duration
	where    place
	size     int    // number of instances; 0 means 3
	settings string // see clusterSpec
	durable  string // see clusterSpec
	archived bool   // see clusterSpec
	fresh    bool   // needs a newly created cluster
	patient  bool   // the writer waits for slow commits instead of reconnecting
	// proxy, if not nil, starts a proxy between the writer and the cluster, which runs until end is called.
	through func(context.Context, *run) (dsn string, end func(), err error)
	fault   func(context.Context, *run) error
}

// Result is the outcome of one run of a scenario.
type Result struct {
	Scenario
	Acknowledged int           // rows whose commit was acknowledged
	Unknown      int           // rows whose outcome the writer never learned
	Gap          time.Duration // longest time without an acknowledged row
	GapBegan     time.Time
	Lost         int      // acknowledged rows that are missing
	TwoWriters   []string // describes instances that accepted writes concurrently
	Moved        bool     // an instance was promoted
	Took         time.Duration
	Serves       []string // messages of primary.serving events, which give the duration of each phase
	Failure      error    // nil if the run passed
}

// run is the state of a scenario in progress.
type run struct {
	*World
	dir     string
	before  state  // at the start of the fault, or of its current stage
	since   uint64 // store index at the start of the fault
	client  *writer.Writer
	resting atomic.Bool // pauses the writer
}

func dialSoon(lab *hosts.Lab) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return lab.Dial(limited, network, address)
	}
}

// Run runs a scenario and heals the lab afterwards. It logs every acknowledged row in dir and, on failure,
// saves diagnostics there.
func (w *World) Play(ctx context.Context, s Scenario, dir string) Result {
	began := time.Now()
	result := Result{Scenario: s}
	r := &run{World: w, dir: dir}
	if result.Failure = r.play(ctx, s, &result); result.Failure != nil {
		// The failure may be that ctx expired.
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
		defer cancel()
		result.Failure = errors.Join(result.Failure, w.evidence(limited, filepath.Join(dir, "end")))
	}
	result.Took = time.Since(began)
	return result
}

// Reset heals the lab and deletes the cluster under test, so that the next scenario creates a new one.
func (w *World) Forget(ctx context.Context) error {
	return errors.Join(w.restore(ctx), w.discard(ctx))
}

func (r *run) play(ctx context.Context, s Scenario, result *Result) error {
	if err := r.begin(ctx, s); err != nil {
		return fmt.Errorf("before the fault: %w", err)
	}
	dsn, end, err := r.surround(ctx, s)
	if err != nil {
		return err
	}
	defer end()
	file, err := os.Create(filepath.Join(r.dir, "acknowledged"))
	if err != nil {
		return err
	}
	defer file.Close()
	if err := r.write(ctx, dsn, file, s.patient); err != nil {
		return err
	}
	r.resting.Store(r.Load == Silence)
	failure := s.fault(ctx, r)
	if failure == nil {
		result.Moved, failure = r.moved(ctx)
	}
	if failure != nil { // collect while the fault is still in effect
		failure = errors.Join(failure, r.evidence(ctx, filepath.Join(r.dir, "fault")))
	}
	if failure = errors.Join(failure, r.end(ctx)); failure == nil {
		result.Moved, failure = r.moved(ctx) // healing can also trigger a failover
	}
	report := r.client.Stop()
	result.Acknowledged, result.Unknown = report.Acknowledged, report.Unknown
	result.Gap, result.GapBegan, result.TwoWriters = report.LongestGap, report.GapBegan, report.SplitBrain
	missing, err := r.client.Missing(ctx)
	result.Lost = len(missing)
	result.Serves = r.serves(ctx)
	return errors.Join(failure, err, result.judge())
}

// prepareCluster provides a healthy cluster for s, reusing the current one if possible.
func (r *run) begin(ctx context.Context, s Scenario) error {
	wanted := shape{place: s.where, size: s.size, settings: s.settings, durable: s.durable, archived: s.archived}
	if wanted.size == 0 {
		wanted.size = 3
	}
	if s.fresh || r.cluster == "" || r.shape != wanted {
		return r.declare(ctx, wanted)
	}
	return r.WaitHealthy(ctx)
}

// startWriter starts the writer, waits for its first rows and records the state before the fault.
func (r *run) write(ctx context.Context, dsn string, journal io.Writer, patiently bool) (err error) {
	timeout := writeTimeout
	if patiently {
		timeout = patience
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	r.client, err = writer.Start(limited, writer.Config{
		DSN: dsn, Connections: connections, Interval: writeEvery, Dial: r.Lab.Dial,
		ConnectTimeout: connectTimeout, WriteTimeout: timeout, Journal: journal, Paused: r.resting.Load,
	})
	if err != nil {
		return err
	}
	if err = r.more(ctx); err == nil {
		r.before, err = r.look(ctx)
		r.since = r.before.detail.Index
	}
	if err != nil {
		r.client.Stop()
	}
	return err
}

// promotions returns the messages of the primary.serving events since the fault began. They are
// informational, so errors are ignored.
func (r *run) serves(ctx context.Context) []string {
	events, err := r.api.Events(ctx, r.cluster, r.since)
	if err != nil {
		return nil
	}
	var said []string
	for _, e := range events.Events {
		if e.Kind == "primary.serving" {
			said = append(said, e.Message)
		}
	}
	return said
}

// endFault heals the lab and waits until the cluster is healthy and accepts writes.
func (r *run) end(ctx context.Context) error {
	if err := r.restore(ctx); err != nil {
		return err
	}
	if err := r.WaitHealthy(ctx); err != nil {
		return err
	}
	r.resting.Store(false)
	return r.more(ctx)
}

// verify checks the measurements against the scenario's expectations.
func (r *Result) judge() error {
	var failures []error
	if r.Lost > 0 {
		failures = append(failures, fmt.Errorf("%d acknowledged rows are lost", r.Lost))
	}
	for _, two := range r.TwoWriters {
		failures = append(failures, errors.New(two))
	}
	if r.Stays && r.Moved {
		failures = append(failures, errors.New("unexpected failover"))
	}
	if r.Gap > r.MostGap {
		failures = append(failures, fmt.Errorf("writes paused for %s, more than %s", r.Gap.Round(time.Millisecond), r.MostGap))
	}
	return errors.Join(failures...)
}

// waitForWrites waits until new rows are acknowledged. It returns at once if the writer is paused.
func (r *run) more(ctx context.Context) error {
	if r.resting.Load() {
		return nil
	}
	return harness.WaitForWrites(ctx, r.client, patience)
}

// moved waits for a primary and reports whether any instance, including the original primary, was promoted
// since the fault began.
func (r *run) moved(ctx context.Context) (moved bool, err error) {
	err = r.eventually(ctx, "a primary", func(ctx context.Context) error {
		now, err := r.look(ctx)
		if err == nil && now.leader.incarnation == "" {
			err = errors.New("the cluster has no primary")
		}
		moved = err == nil && len(now.detail.Leadership.History) != len(r.before.detail.Leadership.History)
		return err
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
