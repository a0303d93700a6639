package server

import (
	"net/http"
	"sync"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/model"
)

const (
	invalidTokenBurst  = 20 // per client address
	invalidTokenRate   = rate.Limit(0.2)
	consistentReadRate = 100    // per second and client address
	maxLimiters        = 10_000 // idle limiters are evicted at this size
)

// limiterSet holds one token bucket per key.
type limiterSet struct {
	limit rate.Limit
	burst int

	mu    sync.Mutex
	byKey map[string]*rate.Limiter
}

func newLimiterSet(limit rate.Limit, burst int) *limiterSet {
	return &limiterSet{limit: limit, burst: burst, byKey: map[string]*rate.Limiter{}}
}

// limiter returns the bucket of key, creating it if needed.
func (l *limiterSet) limiter(key string) *rate.Limiter {
	l.mu.Lock()
	defer l.mu.Unlock()
	if found, ok := l.byKey[key]; ok {
		return found
	}

	if len(l.byKey) >= maxLimiters {
		for k, used := range l.byKey {
			if used.Tokens() >= float64(l.burst) {
				delete(l.byKey, k)
			}
		}
	}
	if len(l.byKey) >= maxLimiters { // none is idle: new keys share one bucket
		key = ""
	}

	limiter := l.byKey[key]
	if limiter == nil {
		limiter = rate.NewLimiter(l.limit, l.burst)
		l.byKey[key] = limiter
	}
	return limiter
}

func tooManyRequests(w http.ResponseWriter, format string, args ...any) error {
	w.Header().Set("Retry-After", "1")
	return &statusError{http.StatusTooManyRequests, model.Errorf(model.CodeUnavailable, format, args...)}
}

// authenticateWithLimits authenticates r, limiting invalid tokens per address and requests per caller. Valid
// credentials are accepted even from a throttled address, which others may share: they cannot be guessed.
func (s *server) authenticateWithLimits(w http.ResponseWriter, r *http.Request, route Route) (model.Caller, error) {
	if internal, ok := internalCallerOf(r); ok {
		return internal.caller, nil
	}

	caller, err := s.authenticate(r, route)
	if err != nil {
		invalid := r.Header.Get("Authorization") != "" && model.CodeOf(err) == model.CodeUnauthorized
		if address := clientAddress(r); invalid && caller.Name == "" && !s.authFailures.limiter(address).Allow() {
			err = tooManyRequests(w, "too many invalid tokens from %s", address)
		}
		return caller, err
	}

	if s.RateLimit > 0 && !s.callers.limiter(caller.Key()).Allow() {
		return caller, tooManyRequests(w, "%s exceeded the limit of %d requests per second", caller.Name, s.RateLimit)
	}
	return caller, nil
}
