package scenario

import (
	"context"
	"fmt"
	"time"
)

// Load is what else is done to the cluster during a fault.
type Load string

// The loads.
const (
	Idle    Load = "idle"    // nothing but the client's rows
	Pgbench Load = "pgbench" // pgbench beside the client
	Silence Load = "none"    // no write at all: for faults that must not move the leader
)

// Fits says whether a scenario can be played under a load: without writes only the leader can be watched.
func (l Load) Fits(s Scenario) bool { return l != Silence || s.Stays }

// surround starts what is beside the client, or between it and the cluster, until end is called. dsn is how the
// client connects.
func (r *run) surround(ctx context.Context, s Scenario) (dsn string, end func(), err error) {
	dsn, err = r.dsn(ctx)
	if err != nil {
		return "", nil, err
	}
	relieve, err := r.bench(ctx, dsn)
	if err != nil || s.through == nil {
		return dsn, relieve, err
	}
	dsn, leave, err := s.through(ctx, r)
	if err != nil {
		relieve()
		return "", nil, err
	}
	return dsn, func() { leave(); relieve() }, nil
}

// bench runs pgbench until end is called, if that is the load. A failover ends it, as it does any session: it is
// started again.
func (r *run) bench(ctx context.Context, dsn string) (end func(), err error) {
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
			_ = r.Lab.ClientCommand(running, "pgbench", "-n", "-c", "4", "-R", "50", "-T", "3600", dsn).Run() // until it loses its sessions
			_ = Hold(running, 100*time.Millisecond)
		}
	}()
	return func() { cancel(); <-ended }, nil
}
