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
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// prober runs the active checks of failure detection.
type prober struct {
	env
	space     *spaceKeeper
	state     *stateStore
	admission *admissionMonitor

	failing    bool // the last liveness check has failed
	unanswered bool // the last login got no response in time
	noSpace    bool // the last test write has failed for lack of space
	diskWaits  int  // checks in a row that have waited in vain for the same test write
}

// checkLiveness checks PostgreSQL and its disk independently of the observer's connection. Any response from
// PostgreSQL counts, even an error. A new connection costs PostgreSQL several milliseconds, so unless thorough is set,
// one is opened only if the postmaster is suspended or has not responded to the last one.
func (p *prober) checkLiveness(ctx context.Context, thorough bool) error {
	check := p.pg.DiskHealth
	if thorough || p.unanswered || p.pg.Processes.Frozen(p.pg.PGData()) {
		check = p.pg.HealthProbe
	}

	wakeUp(p.space.wakeGuard)
	h := p.withReserve(check(ctx))
	err := evaluate(h)
	if fault := p.diskFault(h.DiskErr); fault.State != "" {
		err = errors.Join(err, node.DiskError{Fault: fault})
	}
	if err != nil && !p.failing {
		p.log.Warn("failed to verify that PostgreSQL is alive", "error", err)
	}
	p.failing = err != nil
	p.admission.unanswered.Store(p.unanswered && h.Unanswered && !h.Starved)
	p.unanswered = h.Unanswered
	return err
}

// diskFault judges the result of a test write. A check that waits for a second takes the turn of the next one, so the
// second such check ends after ha.DiskStallTimeout.
func (p *prober) diskFault(err error) model.DiskFault {
	p.diskWaits++
	if !errors.Is(err, context.DeadlineExceeded) {
		p.diskWaits = 0
	}

	if failure := control.DiskFailure(err); failure != nil {
		return model.DiskFault{State: model.DiskFailed, Path: p.pg.Dir(), Instance: p.self.Name, Error: failure.Error()}
	}
	if p.diskWaits > 1 {
		return model.DiskFault{State: model.DiskStalled, Path: p.pg.Dir(), Instance: p.self.Name}
	}
	return model.DiskFault{}
}

// withReserve corrects h for the reserve, which a full disk gets one check's time to release. A test write alone would
// not do: it is small, and root may use blocks that PostgreSQL cannot.
func (p *prober) withReserve(h control.Health) control.Health {
	repeated := h.DiskFull && p.noSpace
	p.noSpace = h.DiskFull

	h.Disk = h.Disk || h.DiskFull
	exhausted := h.Disk && p.space.state().worst.Exhausted
	h.DiskFull = repeated || exhausted
	if h.DiskFull && h.Unanswered { // a full disk must not hide a hang
		_, _, _, running := p.pg.Processes.Find(p.pg.PGData())
		h.DiskFull = !running
	}
	return h
}

// evaluate returns the error for node.Prober.CheckHealth. A lack of CPU time is no excuse while the disk fails too.
func evaluate(h control.Health) error {
	switch {
	case h.DiskFull:
		return fmt.Errorf("%w: %v", node.ErrDiskFull, h.Errors)
	case h.Disk && !h.Unanswered:
		return nil
	case h.Frozen:
		return fmt.Errorf("%w: %v", node.ErrFrozen, h.Errors)
	case h.Disk && h.Starved:
		return fmt.Errorf("%w: %v", node.ErrStarved, h.Errors)
	}
	return model.Errorf(model.CodeUnavailable, "liveness check failed: %v", h.Errors)
}

// probePrimary checks whether the primary responds and is open, and whether a WAL record written there arrives here.
// If the login takes too long, WAL that other sessions write meanwhile counts instead.
func (p *prober) probePrimary(ctx context.Context, host string, port int) ha.Probe {
	brief, cancel := context.WithTimeout(ctx, ha.TickInterval)
	before, _ := p.pg.Observe(brief) // on an error, it shows no WAL receiver
	cancel()

	primary := p.pg.ProbePrimary(ctx, p.pg.Upstream(host, port, "pgctl-probe"))
	up := p.state.snapshot().runtime.Upstream
	result := ha.Probe{
		Answered:     primary.Answered,
		Refused:      primary.Refused,
		Closed:       primary.Closed,
		RequiredAcks: config.RequiredAcks(primary.SyncNames),
		// Match the epoch too: the primary's daemon may have died before it learned that it resumes in a new one.
		Synchronous: up != nil && strings.Contains(primary.SyncNames, `"`+model.LabelMemberName(up.Name, p.self.Name)+`"`),
	}
	if !primary.Answered && !primary.Refused && before.Receiver != nil {
		primary.Open = true
		primary.Written = before.Receive + 1
	}

	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), ha.HeartbeatInterval)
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
