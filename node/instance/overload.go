package instance

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	// A host is overloaded while overloadInstances of its instances have timed out within overloadWindow, each at a
	// moment when its CPUs were saturated.
	overloadInstances = 3
	overloadWindow    = 10 * time.Second

	// maxRetries is the number of probes and retries of failed queries that an overloaded host runs at a time.
	maxRetries = 4
)

// Overload detects that a host is too busy for its instances to respond in time, and then limits the connections
// that their agents open.
//
// A timeout closes the connection, and a new one costs PostgreSQL far more than a query. After a stall of the whole
// host, the retries of many instances alone would keep it saturated, and none would succeed. Instances that hang do
// not count while there is CPU time to spare, and neither does a busy host whose instances respond.
//
// It is safe for concurrent use.
type Overload struct {
	Clock     func() time.Duration // monotonic
	Saturated func() bool          // see process.CPUsSaturated

	retries atomic.Int32 // in progress

	mu       sync.Mutex
	timeouts map[string]time.Duration // time of the latest, by instance
}

// recordTimeout notes that an instance has not responded in time, and reports whether the CPUs are saturated.
func (o *Overload) recordTimeout(instance string) (saturated bool) {
	if !o.Saturated() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timeouts == nil {
		o.timeouts = map[string]time.Duration{}
	}
	o.timeouts[instance] = o.Clock()
	return true
}

func (o *Overload) active() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.Clock()
	maps.DeleteFunc(o.timeouts, func(_ string, at time.Duration) bool { return now-at >= overloadWindow })
	return len(o.timeouts) >= overloadInstances
}

// hostLoad is one instance's view of its host's Overload.
type hostLoad struct {
	host     *Overload
	instance string
	phase    func() model.Phase // of the instance's cluster
}

func (h hostLoad) recordTimeout() (saturated bool) { return h.host.recordTimeout(h.instance) }

// limited reports whether the instance should be spared new connections. That is never so in an election.
func (h hostLoad) limited() bool {
	if !h.host.active() {
		return false
	}
	phase := h.phase()
	return phase != model.Recruiting && phase != model.Promoting
}

// retry calls f unless maxRetries calls are in progress on the host, and reports whether it did. An instance that is
// refused after a timeout should record that again, so that those waiting do not all connect at once.
func (h hostLoad) retry(f func()) bool {
	defer h.host.retries.Add(-1)
	if h.host.retries.Add(1) > maxRetries {
		return false
	}
	f()
	return true
}
