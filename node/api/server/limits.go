package server

import (
	"net/http"
	"sync"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/node/model"
)

const (
	invalidTokenBurst = 20 // that an address may show in a row, and then one every few seconds
	invalidTokenRate  = rate.Limit(0.2)
	maxLimiters       = 10_000 // beyond it, those that nobody has used up are forgotten
)

// limiterSet are how much each caller, or each address, may still ask for.
type limiterSet struct {
	limit rate.Limit
	burst int

	mu    sync.Mutex
	byKey map[string]*rate.Limiter
}

func newLimiterSet(limit rate.Limit, burst int) *limiterSet {
	return &limiterSet{limit: limit, burst: burst, byKey: map[string]*rate.Limiter{}}
}

// limiter is that of a caller or address.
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
	if len(l.byKey) >= maxLimiters { // all of them are busy: whoever is new shares one
		key = ""
	}
	limiter := l.byKey[key]
	if limiter == nil {
		limiter = rate.NewLimiter(l.limit, l.burst)
		l.byKey[key] = limiter
	}
	return limiter
}

// tooManyRequests is the answer to whoever asks too often.
func tooManyRequests(w http.ResponseWriter, format string, args ...any) error {
	w.Header().Set("Retry-After", "1")
	return &statusError{http.StatusTooManyRequests, model.Errorf(model.CodeUnavailable, format, args...)}
}

// authenticateWithLimits finds out who asks, and lets nobody guess tokens, nor ask so much that others wait. Certificates cannot be guessed:
// they are let in from any address.
func (s *server) authenticateWithLimits(w http.ResponseWriter, r *http.Request, route Route) (model.Caller, error) {
	address := clientAddress(r)
	failures, hasToken := s.authFailures.limiter(address), r.Header.Get("Authorization") != ""
	if hasToken && failures.Tokens() < 1 {
		return model.Caller{}, tooManyRequests(w, "%s has shown too many wrong tokens", address)
	}
	caller, err := s.authenticate(r, route)
	if err != nil {
		if hasToken && model.CodeOf(err) == model.CodeUnauthorized {
			failures.Allow()
		}
		return caller, err
	}
	if s.Requests > 0 && !s.callers.limiter(string(caller.Role)+" "+caller.Name).Allow() {
		return caller, tooManyRequests(w, "%s asks more than %d times a second", caller.Name, s.Requests)
	}
	return caller, nil
}
