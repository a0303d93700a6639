package scenario

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

// Load is the workload on the cluster during a fault.
type Load string

// Supported loads.
const (
	Idle     Load = "idle"    // only the verifying writer
	Pgbench  Load = "pgbench" // the writer and pgbench
	NoWrites Load = "none"    // the writer is paused
)

// Supports reports whether s can run under l. Without writes, a scenario can only verify that the primary
// stays.
func (l Load) Supports(s Scenario) bool { return l != NoWrites || s.NoFailover }

// startWorkload starts the background load and the scenario's proxy, if any. It returns the DSN for the
// writer and a function that stops both.
func (r *run) startWorkload(ctx context.Context, s Scenario) (dsn string, end func(), err error) {
	dsn, err = r.DSN(ctx)
	if err != nil {
		return "", nil, err
	}
	stopLoad, err := r.startPgbench(ctx, dsn)
	if err != nil {
		return "", nil, err
	}

	dsn, err = r.routedDSN(ctx, cmp.Or(s.route, r.applicationRoute()), api.DriverPgx)
	if err != nil {
		stopLoad()
		return "", nil, err
	}
	if s.proxy == nil {
		return dsn, stopLoad, nil
	}

	dsn, stopProxy, err := s.proxy(ctx, r)
	if err != nil {
		stopLoad()
		return "", nil, err
	}
	return dsn, func() {
		stopProxy()
		stopLoad()
	}, nil
}

// startPgbench runs pgbench until end is called, if the load is Pgbench. pgbench exits when a failover breaks
// its sessions, so it is restarted in a loop.
func (r *run) startPgbench(ctx context.Context, dsn string) (end func(), err error) {
	if r.Load != Pgbench {
		return func() {}, nil
	}

	dsn += "&tcp_user_timeout=10000"
	if out, err := r.Lab.ClientCommand(ctx, "pgbench", "-i", "-q", "-s", "10", dsn).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("pgbench -i: %w: %s", err, out)
	}

	running, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for running.Err() == nil {
			_ = r.Lab.ClientCommand(running, "pgbench", "-n", "-c", "4", "-R", "50", "-T", "3600", dsn).Run()
			_ = harness.Sleep(running, 100*time.Millisecond)
		}
	}()

	return func() {
		cancel()
		<-ended
	}, nil
}
