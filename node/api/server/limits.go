package server

import (
	"net/http"
	"sync"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/node/model"
)

const (
	wrongTokens    = 20 // that an address may show in a row, and then one every few seconds
	wrongTokenRate = rate.Limit(0.2)
	maxLimiters    = 10_000 // beyond it, those that nobody has used up are forgotten
)

// limits are how much each caller, or each address, may still ask for.
type limits struct {
	every rate.Limit
	burst int

	mu sync.Mutex
	of map[string]*rate.Limiter
}

func newLimits(every rate.Limit, burst int) *limits {
	return &limits{every: every, burst: burst, of: map[string]*rate.Limiter{}}
}

// limiter is that of a caller or address.
func (l *limits) limiter(key string) *rate.Limiter {
	l.mu.Lock()
	defer l.mu.Unlock()
	if found, ok := l.of[key]; ok {
		return found
	}
	if len(l.of) >= maxLimiters {
		for k, used := range l.of {
			if used.Tokens() >= float64(l.burst) {
				delete(l.of, k)
			}
		}
	}
	if len(l.of) >= maxLimiters { // all of them are busy: whoever is new shares one
		key = ""
	}
	made := l.of[key]
	if made == nil {
		made = rate.NewLimiter(l.every, l.burst)
		l.of[key] = made
	}
	return made
}

// tooMany is the answer to whoever asks too often.
func tooMany(w http.ResponseWriter, format string, args ...any) error {
	w.Header().Set("Retry-After", "1")
	return &statusError{http.StatusTooManyRequests, model.Errorf(model.CodeUnavailable, format, args...)}
}

// authenticateWithLimits finds out who asks, and lets nobody guess tokens, nor ask so much that others wait. Certificates cannot be guessed:
// they are let in from any address.
func (s *server) authenticateWithLimits(w http.ResponseWriter, r *http.Request, route Route) (model.Caller, error) {
	address := clientAddress(r)
	guesses, shown := s.guesses.limiter(address), r.Header.Get("Authorization") != ""
	if shown && guesses.Tokens() < 1 {
		return model.Caller{}, tooMany(w, "%s has shown too many wrong tokens", address)
	}
	caller, err := s.authenticate(r, route)
	if err != nil {
		if shown && model.CodeOf(err) == model.CodeUnauthorized {
			guesses.Allow()
		}
		return caller, err
	}
	if s.Requests > 0 && !s.callers.limiter(string(caller.Role)+" "+caller.Name).Allow() {
		return caller, tooMany(w, "%s asks more than %d times a second", caller.Name, s.Requests)
	}
	return caller, nil
}
