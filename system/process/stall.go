package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
)

// StallTimeout is how long a job may make no progress before it is ended.
const StallTimeout = 30 * time.Minute

// ErrStalled is wrapped by the cause with which UntilStalled cancels.
var ErrStalled = errors.New("the job has made no progress")

// UntilStalled returns a context that is canceled once the processes that work in or below dir have used less than half
// a second of CPU time within timeout. That needs no cooperation from them, and holds for every kind of job: one that
// is suspended, or waits for a lock, a disk or a server, uses next to none. The caller must call stop.
func UntilStalled(ctx context.Context, dir string, timeout time.Duration) (_ context.Context, stop func()) {
	const (
		checks = 10
		enough = 50 // in ticks of 10 ms
	)

	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		var failure error
		defer func() { cancel(failure) }()
		defer panics.ToError(&failure)

		var last map[int]uint64
		var used uint64
		// Checks are counted instead of time, so that a pause of the whole host is no stall.
		for quiet := 1; clock.Sleep(ctx, timeout/checks) == nil; quiet++ {
			now := ticksBelow(resolve(dir))
			for pid, ticks := range now {
				used += ticks - min(last[pid], ticks)
			}
			last = now

			if used >= enough {
				used = 0
				quiet = 0
			} else if quiet == checks {
				cancel(fmt.Errorf("%w for %s", ErrStalled, timeout))
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// ticksBelow returns the CPU time of the processes whose working directory is in or below dir, by PID.
func ticksBelow(dir string) map[int]uint64 {
	all, _ := listProcesses() // the pattern is well formed
	ticks := map[int]uint64{}
	for _, s := range all {
		cwd, _ := os.Readlink("/proc/" + strconv.Itoa(s.pid) + "/cwd") // it may have exited
		if strings.HasPrefix(cwd+"/", strings.TrimSuffix(dir, "/")+"/") {
			ticks[s.pid] = s.cpuTicks
		}
	}
	return ticks
}
