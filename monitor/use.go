package monitor

import (
	"math"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
)

// usePeriod is the time constant of the mean CPU use. It covers a night's jobs as well as the day.
const usePeriod = 24 * time.Hour

// Use is what an instance takes of its host.
type Use struct {
	// Millicores is the mean of about the last day, or of the time since the sampler has started.
	Millicores float64 `json:"millicores"`
	// MemoryBytes is the shared buffers and the private memory of the processes, now. It lacks the page cache.
	MemoryBytes int64 `json:"memoryBytes"`
}

// useMeter follows the CPU time of an instance.
type useMeter struct {
	began, last   time.Time
	cpu           time.Duration // at last
	millicores    float64
	sharedBuffers int64 // bytes
}

// add takes the CPU time that the instance has used so far.
func (m *useMeter) add(cpu time.Duration, now time.Time) {
	if m.began.IsZero() {
		m.began = now
	} else if elapsed := now.Sub(m.last); elapsed > 0 {
		current := 1000 * (cpu - m.cpu).Seconds() / elapsed.Seconds()
		weight := elapsed.Seconds() / min(now.Sub(m.began), usePeriod).Seconds()
		m.millicores += (current - m.millicores) * math.Min(weight, 1)
	}
	m.last = now
	m.cpu = cpu
}

// Uses returns the use of each local instance, by name.
func (s *Sampler) Uses() map[string]Use {
	uses := map[string]Use{}
	m := s.latest.Load()
	if m == nil {
		return uses
	}

	for name, i := range m.instances {
		use := Use{Millicores: i.use.millicores}
		if i.Status != pgview.StatusStopped {
			use.MemoryBytes = i.use.sharedBuffers
		}
		for _, r := range i.rows {
			use.MemoryBytes += max(r.numbers[colMemory], 0) << 10
		}
		uses[name] = use
	}
	return uses
}
