package instance

import (
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const (
	// maxRetries is the number of connections that a host's agents may be opening to instances that did not respond.
	maxRetries = 4
	// maxRetryWait is when a retry is admitted regardless, since instances that hang may occupy the limiter for good.
	maxRetryWait = 30 * time.Second
)

// RetryLimiter bounds the retries of failed observations, and the liveness checks of slow instances, across a host.
//
// A timeout closes the connection, and a new one costs PostgreSQL far more than a query. If an overload makes all
// instances time out, their retries alone keep it up, and none succeeds. A check that is not admitted repeats its
// previous result, so the hang or recovery of a slow instance can be noticed up to maxRetryWait late.
//
// The zero value is ready to use. It is safe for concurrent use.
type RetryLimiter struct{ running atomic.Int32 }

// retryGate is one instance's access to a RetryLimiter.
type retryGate struct {
	limiter    *RetryLimiter
	leadership func() model.Leadership
}

// try calls retry if the limiter admits it, and reports whether it did. It always does during an election, and if
// waited, the time since the last attempt, has reached maxRetryWait.
func (g retryGate) try(waited time.Duration, retry func()) bool {
	if phase := g.leadership().Phase; waited < maxRetryWait && phase != model.Recruiting && phase != model.Promoting {
		defer g.limiter.running.Add(-1)
		if g.limiter.running.Add(1) > maxRetries {
			return false
		}
	}
	retry()
	return true
}
