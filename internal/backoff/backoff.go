// Package backoff computes the delays between retries.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Delay returns the delay after a number of failures in a row: first, doubled for each further failure up to limit,
// and then shortened at random by up to a quarter, so that hosts do not retry in step.
func Delay(failures int, first, limit time.Duration) time.Duration {
	delay := first
	for n := 1; n < failures && delay < limit; n++ {
		delay *= 2
	}
	delay = min(delay, limit)
	return delay - rand.N(delay/4+1)
}
