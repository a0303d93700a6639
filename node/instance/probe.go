package instance

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// probeArrivalTimeout limits the wait for a probe record from the primary. A later result would be reported too late.
const probeArrivalTimeout = 300 * time.Millisecond

// prober runs the active checks of failure detection.
type prober struct {
	env
	state *stateStore
	load  hostLoad

	lastErr       error // of the last liveness check
	unanswered    bool  // the last probe got no response
	starvedChecks int   // liveness checks excused since the last one that passed
}

const (
	// maxStarvedChecks limits how long a lack of CPU time excuses an instance that does not respond: up to 3 minutes.
	maxStarvedChecks = 60
	// overloadedDiskWait is how long a check waits for the disk of an overloaded host. A later one gets the result.
	overloadedDiskWait = 250 * time.Millisecond
)

// checkLiveness probes PostgreSQL and its disk independently of the observer's connection. Any response from
// PostgreSQL counts, even an error. A new connection costs PostgreSQL several milliseconds, so unless thorough is set,
// one is opened only if the instance does not look healthy or has not responded to the last one.
func (p *prober) checkLiveness(ctx context.Context, thorough bool) error {
	var h control.Health
	switch {
	case p.load.limited() && !errors.Is(p.lastErr, node.ErrDiskFull) && !p.frozen():
		h = p.checkOnOverloadedHost(ctx, thorough)
	case !thorough && p.lastErr == nil && p.starvedChecks == 0 && p.pg.DiskHealth(ctx).Disk && !p.frozen():
		return nil
	default:
		h = p.probe(ctx)
	}
	err := p.evaluate(h)
	if err != nil && p.lastErr == nil {
		p.log.Warn("failed to verify that PostgreSQL is alive", "error", err)
	}
	p.lastErr = err
	return err
}

// checkOnOverloadedHost counts the instance as starved rather than wait long or add to the load. A late result would
// make the standbys probe the primary, which wakes all instances of an idle cluster.
func (p *prober) checkOnOverloadedHost(ctx context.Context, thorough bool) control.Health {
	h := control.Health{Starved: true, Errors: []string{"the host is too overloaded for another probe"}}
	if thorough || p.unanswered {
		if !p.load.retry(func() { h = p.probe(ctx) }) && p.unanswered {
			p.load.recordTimeout()
		}
		return h
	}
	ctx, cancel := context.WithTimeout(ctx, overloadedDiskWait)
	defer cancel()
	h = p.pg.DiskHealth(ctx)
	h.Session, h.Starved = true, true
	return h
}

func (p *prober) probe(ctx context.Context) control.Health {
	h, repeated := p.pg.HealthProbe(ctx), p.unanswered
	if p.unanswered = !h.Session && !h.Replication; p.unanswered && !h.Frozen {
		// One failure can start an election. On saturated CPUs, it may be the daemon that was late.
		h.Starved = p.load.recordTimeout() && !repeated || h.Starved
	}
	h.Starved = h.Starved || p.load.limited()
	return h
}

func (p *prober) frozen() bool { return p.pg.Processes.Frozen(p.pg.PGData()) }

// evaluate lets a starved instance pass. The probes and the election that a failure causes would add to the overload.
func (p *prober) evaluate(h control.Health) error {
	switch {
	case h.DiskFull:
		return fmt.Errorf("%w: %v", node.ErrDiskFull, h.Errors)
	case (h.Session || h.Replication) && h.Disk:
		p.starvedChecks = 0
		return nil
	case h.Frozen:
		return fmt.Errorf("%w: %v", node.ErrFrozen, h.Errors)
	case h.Starved && p.starvedChecks < maxStarvedChecks:
		p.starvedChecks++
		return nil
	}
	return model.Errorf(model.CodeUnavailable, "liveness check failed: %v", h.Errors)
}

// probePrimary checks whether the primary responds and is open, and whether a WAL record written there arrives here.
func (p *prober) probePrimary(ctx context.Context, host string, port int) ha.Probe {
	primary := p.pg.ProbePrimary(ctx, p.pg.Upstream(host, port, "pgctl-probe"))
	up := p.state.snapshot().runtime.Upstream
	result := ha.Probe{
		Answered: primary.Answered, Refused: primary.Refused, Closed: primary.Closed,
		RequiredAcks: config.RequiredAcks(primary.SyncNames),
		// Match the epoch too: the primary's daemon may have died before it learned that it resumes in a new one.
		Synchronous: up != nil && strings.Contains(primary.SyncNames, `"`+up.Name+`"`),
	}
	ctx, cancel := context.WithTimeout(ctx, probeArrivalTimeout)
	defer cancel()
	for primary.Written > 0 && primary.Open && ctx.Err() == nil && !result.Progress {
		seen, err := p.pg.Observe(ctx)
		if err != nil {
			break
		}
		result.Progress = seen.Receive >= primary.Written
		if !result.Progress {
			time.Sleep(20 * time.Millisecond)
		}
	}
	return result
}
