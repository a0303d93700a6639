// Package harness provides the polling and cluster lookups shared by the lab's tests and benchmarks. The lookups take
// API responses, so they work with both the REST client and the CLI's JSON output.
package harness

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
)

const (
	// PollInterval is the delay between two attempts of Poll.
	PollInterval = 100 * time.Millisecond

	// ProgressRows is the number of newly acknowledged rows that shows that writes have resumed. It is well above the
	// number of rows a writer can have in flight.
	ProgressRows = 40
)

// TimeIsUpReason is the message of a test that is skipped because of TimeIsUp.
const TimeIsUpReason = "the time limit of the run has passed"

// UntilEnv is the environment variable with the time limit of make soak and make test-all.
const UntilEnv = "PGCTL_TEST_UNTIL"

// TimeIsUp reports whether the Unix time in UntilEnv has passed. Tests that start hosts then skip, because
// interrupting them would leave the hosts running.
func TimeIsUp() bool {
	until, err := strconv.ParseInt(os.Getenv(UntilEnv), 10, 64)
	return err == nil && time.Now().Unix() >= until
}

// Poll calls check until it returns nil, timeout elapses or ctx is canceled. The context passed to check expires with
// the timeout. On failure, the error reads "waiting for <what>" and wraps the last error of check.
func Poll(ctx context.Context, timeout time.Duration, what string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s", timeout))
	defer cancel()

	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if Sleep(ctx, PollInterval) != nil {
			return fmt.Errorf("waiting for %s: %w: %w", what, context.Cause(ctx), err)
		}
	}
}

// Sleep pauses for d. It returns ctx.Err() if ctx is canceled first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// WaitForWrites waits until ProgressRows more rows of w are acknowledged. It fails as Poll does, with the writer's last
// error.
func WaitForWrites(ctx context.Context, w *writer.Writer, timeout time.Duration) error {
	before := w.Report().Acknowledged
	return Poll(ctx, timeout, "writes to resume", func(context.Context) error {
		if n := w.Report().Acknowledged - before; n < ProgressRows {
			return fmt.Errorf("%d rows acknowledged, last error: %w", n, w.Failure())
		}
		return nil
	})
}

// Primary returns the names of the cluster's primary and of its host. Both are empty if there is no primary.
func Primary(cluster api.ClusterDetail) (instance, host string) {
	if cluster.Leadership == nil || cluster.Leadership.Primary == "" {
		return "", ""
	}
	for _, i := range cluster.Instances {
		if i.Incarnation == cluster.Leadership.Primary {
			return i.Name, i.Host
		}
	}
	return "", ""
}

// RaftLeader returns the host name of the Raft leader, or "" if there is none.
func RaftLeader(servers []api.Server) string {
	for _, s := range servers {
		if s.Role == "leader" {
			return s.Name
		}
	}
	return ""
}
