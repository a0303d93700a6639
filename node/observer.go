package node

import (
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Observer remembers what heartbeats say. Its clock counts punctual ticks only, so that its own pauses
// are nobody's silence.
type Observer struct {
	mu        sync.Mutex
	tracker   ha.Hearing
	grants    map[string]grant         // by host
	changed   map[string]bool          // instances with news for the controller
	grantedAt map[string]time.Duration // by cluster: punctual time of the last grant

	leasedIndex uint64   // the state's index for which leased was made
	leased      []string // the lease clusters
}

// grant is what the next answer to a host carries.
type grant struct {
	number uint64
	leases map[string]model.Epoch
}

func newObserver() *Observer {
	return &Observer{tracker: ha.NewHearing(), grants: map[string]grant{}, grantedAt: map[string]time.Duration{}, changed: map[string]bool{}}
}

// tick advances the punctual clock. A late tick restarts every silence.
func (o *Observer) tick(clock time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.tracker.Tick(clock) {
		o.grants = map[string]grant{}
	}
}

// setTickInterval says how often it will be told the time from now on.
func (o *Observer) setTickInterval(interval time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tracker.Every = interval
}

// becomeLeader is called when this server begins to decide.
func (o *Observer) becomeLeader() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tracker.Decide()
	o.grants = map[string]grant{}
}

// record notes a beat and says whether it brings news that a controller should look at now.
func (o *Observer) record(host string, number uint64, reports []ha.Report) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	changed, newHost := o.tracker.Hear(host, number, reports)
	for _, instance := range changed {
		o.changed[instance] = true
	}
	return newHost || len(changed) > 0
}

// takeGaps are those of hosts that ended since the last call.
func (o *Observer) takeGaps() map[string]time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Silences()
}

// takeChanged are the instances that were heard of with news since the last call.
func (o *Observer) takeChanged() map[string]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	changed := o.changed
	o.changed = map[string]bool{}
	return changed
}

// report is the last word about an instance, and for how long its host has been silent about it. What
// was never heard has been silent since the observer's clocks began.
func (o *Observer) report(host, instance string, since time.Duration) (ha.Report, time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Report(host, instance, since)
}

// resetAt is when all silences last began anew.
func (o *Observer) resetAt() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Began()
}

func (o *Observer) now() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Punctual()
}

// Reports are the last words about all instances that were heard of, with their ages.
func (o *Observer) Reports() map[string]Heard {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := map[string]Heard{}
	for host, h := range o.tracker.Hosts() {
		for name, r := range h.Reports {
			age := o.tracker.Punctual() - h.Each[name] // one that has moved may have been heard of from its former host
			if old, ok := all[name]; !ok || age < old.Age {
				all[name] = Heard{Host: host, Report: r, Age: age}
			}
		}
	}
	return all
}

// Hosts are the silences of all hosts that were heard of.
func (o *Observer) Hosts() map[string]time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	ages := map[string]time.Duration{}
	for host, h := range o.tracker.Hosts() {
		ages[host] = o.tracker.Punctual() - h.At
	}
	return ages
}

// Heard is a report and its age.
type Heard struct {
	Host   string
	Report ha.Report
	Age    time.Duration
}

// takeReply is what to say to a host's beat; nil for nothing.
func (o *Observer) takeReply(host string) *heartbeatReply {
	o.mu.Lock()
	defer o.mu.Unlock()
	g := o.grants[host]
	delete(o.grants, host) // said once: a later process of that host counts its beats anew
	if g.number == 0 {
		return nil
	}
	return &heartbeatReply{Granted: g.number, Leases: g.leases}
}
