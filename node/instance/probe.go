package instance

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// probeArrivalTimeout limits the wait for a probe record from the primary. A later result would be reported too late.
const probeArrivalTimeout = 300 * time.Millisecond

// prober runs the active checks of failure detection.
type prober struct {
	env
	state    *stateStore
	activity *activityTracker
	retries  retryGate

	last          control.Health // result of the last probe
	probedAt      time.Duration
	slow          bool // that probe found the instance starved, or responding although observations fail
	failing       bool // the last liveness check failed
	starvedChecks int  // liveness checks excused since the last one that passed
}

// maxStarvedChecks limits how long a lack of CPU time excuses an instance that does not respond: a minute or two.
const maxStarvedChecks = 60

// checkLiveness probes PostgreSQL and its disk independently of the observer's connection. Any response from
// PostgreSQL counts, even an error. A new connection costs PostgreSQL several milliseconds, so unless thorough is set,
// one is opened only if the instance does not look healthy or has not responded to the last one.
func (p *prober) checkLiveness(ctx context.Context, thorough bool) error {
	probe := func() {
		p.probedAt = p.now()
		p.last = p.pg.HealthProbe(ctx)
		p.slow = p.last.Starved || p.last.Disk && (p.last.Session || p.last.Replication) && p.activity.failing()
	}
	switch {
	case p.slow && !p.pg.Processes.Frozen(p.pg.PGData()):
		p.retries.try(p.now()-p.probedAt, probe)
	case !thorough && !p.failing && p.starvedChecks == 0 && p.pg.LooksHealthy(ctx):
		return nil
	default:
		probe()
	}
	err := p.evaluate(p.last)
	p.failing = err != nil
	return err
}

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
