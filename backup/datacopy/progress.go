package datacopy

import (
	"fmt"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Progress tells what a running job is doing.
type Progress struct {
	Step  string `json:"step,omitempty"` // such as "replaying WAL"
	Done  int64  `json:"done"`           // bytes of that step; 0 if it is not measured
	Total int64  `json:"total"`          // an estimate; 0 if unknown
	OfWAL bool   `json:"ofWAL"`          // the bytes are WAL rather than data
}

// Describe returns the step with its progress, such as "restoring 40% of 2048 MiB".
func (p Progress) Describe() string {
	if p.Total <= 0 {
		return p.Step
	}
	total := max(p.Done, p.Total)
	return fmt.Sprintf("%s %d%% of %s", p.Step, 100*p.Done/total, model.FormatBytes(total))
}

// Meter reports the progress of a step, at most once a second. Its methods are safe for concurrent use.
type Meter struct {
	Report      func(Progress)
	Step        string
	Done, Total int64 // bytes
	OfWAL       bool  // see Progress

	mu         sync.Mutex
	reportedAt time.Time
}

// AddOf is like Add for a step that learns its total late.
func (m *Meter) AddOf(bytes, total int64) {
	m.mu.Lock()
	m.Total = total
	m.mu.Unlock()
	m.Add(bytes)
}

// Add counts bytes as done.
func (m *Meter) Add(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Done += bytes
	if time.Since(m.reportedAt) > time.Second {
		m.reportedAt = time.Now()
		m.Report(Progress{Step: m.Step, Done: min(m.Done, m.Total), Total: m.Total, OfWAL: m.OfWAL})
	}
}
