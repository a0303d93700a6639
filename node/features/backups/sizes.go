package backups

import (
	"maps"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
)

// maxSizeAge is far longer than the time between two read-backs, so an older size is of a series that has expired, or
// that another host reads now.
const maxSizeAge = 24 * time.Hour

// Size is what a series takes in its repository.
type Size struct {
	Bytes int64     `json:"bytes"`
	At    time.Time `json:"at"`
}

// Sizes has what the read-backs of this host have measured. It changes with every WAL segment, so it is not in the
// store. The zero value is ready, and is safe for concurrent use.
type Sizes struct {
	mu     sync.Mutex
	series map[string]Size
}

// SizeKey identifies the directory of a series in a repository.
func SizeKey(r model.Repository, path string) string { return r.Endpoint + " " + r.URL + " " + path }

// All returns the sizes by their SizeKey.
func (s *Sizes) All() map[string]Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.series, func(_ string, size Size) bool { return time.Since(size.At) > maxSizeAge })
	return maps.Clone(s.series)
}

func (s *Sizes) set(r model.Repository, path string, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.series == nil {
		s.series = map[string]Size{}
	}
	s.series[SizeKey(r, path)] = Size{Bytes: bytes, At: time.Now()}
}
