package server

import (
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
)

// A daemon records failureBurst failed requests of a caller in each failurePeriod. Of the others it records only the
// last one and their number, when the period ends.
const (
	failureBurst  = 20
	failurePeriod = 10 * time.Second
)

// failureCounter keeps failed requests from causing a Raft write each.
type failureCounter struct {
	mu       sync.Mutex
	byCaller map[string]*failures // in the current period
}

type failures struct {
	n    int
	last model.AuditEntry
}

// admit reports whether e is to be recorded now. Otherwise record gets the summary later.
func (c *failureCounter) admit(e model.AuditEntry, record func(model.AuditEntry)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	key := e.Caller.Key()
	f := c.byCaller[key]
	if f == nil {
		f = new(failures)
		if c.byCaller == nil {
			c.byCaller = map[string]*failures{}
		}
		c.byCaller[key] = f
		time.AfterFunc(failurePeriod, func() {
			c.mu.Lock()
			delete(c.byCaller, key)
			c.mu.Unlock()
			f.last.Skipped = f.n - failureBurst - 1
			if f.last.Skipped >= 0 {
				record(f.last)
			}
		})
	}

	f.n++
	f.last = e
	return f.n <= failureBurst
}
