package metrics

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// scrapeLifetime is Prometheus's default lookback, after which its rules no longer see a sample.
const scrapeLifetime = 5 * time.Minute

// Scrapes remembers who fetches the metrics of this daemon. The zero value is ready, and safe for concurrent use.
type Scrapes struct {
	mu   sync.Mutex
	last map[model.Caller]time.Time
}

// Recent returns those who have done so in the last five minutes.
func (s *Scrapes) Recent() []model.Caller {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	return slices.Collect(maps.Keys(s.last))
}

func (s *Scrapes) record(r *http.Request) {
	if strings.HasPrefix(r.UserAgent(), "pgctl/") { // a person's command
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	if s.last == nil {
		s.last = map[model.Caller]time.Time{}
	}
	s.last[server.CallerFrom(r.Context())] = time.Now()
}

func (s *Scrapes) expire() {
	maps.DeleteFunc(s.last, func(_ model.Caller, at time.Time) bool { return time.Since(at) > scrapeLifetime })
}
