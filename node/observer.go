package node

import (
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/ha"
)

// Observer holds the latest heartbeats and reports received by a server. It measures ages in observer time,
// which leaves out pauses of this daemon, so that they are not mistaken for a failure of other
// hosts. It is safe for concurrent use.
type Observer struct {
	mu         sync.Mutex
	tracker    ha.HeartbeatTracker
	grants     map[string]grant         // by host
	changed    map[string]bool          // instances whose report needs the controller's attention
	grantedAt  map[string]time.Duration // observer time of the last lease grant, by cluster
	writableAt map[string]time.Duration // node clock time of the last report that showed a writable primary, by instance
	stalledAt  time.Duration            // observer time of the last report that showed a stalled one

	leasedIndex uint64   // state index at which leased was computed
	leased      []string // clusters that use leases

	hostsIndex   uint64 // state index at which the tracker got the hosts
	hostNames    []string
	standbyHosts map[string][]string // by the primaries' host, at that index; filled on demand
}

// grant holds the lease renewals for one heartbeat of a host: its sequence number and the epoch of each
// cluster.
type grant struct {
	number uint64
	leases map[string]model.Epoch
}

func newObserver() *Observer {
	return &Observer{
		tracker:    ha.NewHeartbeatTracker(),
		grants:     map[string]grant{},
		grantedAt:  map[string]time.Duration{},
		changed:    map[string]bool{},
		writableAt: map[string]time.Duration{},
	}
}

// tick advances observer time. A late tick drops unsent grants.
func (o *Observer) tick(clock time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.tracker.Tick(clock) {
		o.grants = map[string]grant{}
	}
}

// setTickInterval sets the expected time between calls of tick.
func (o *Observer) setTickInterval(interval time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tracker.TickInterval = interval
}

// becomeLeader must be called when this server becomes the Raft leader. It drops grants from earlier terms.
func (o *Observer) becomeLeader() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tracker.BecomeLeader()
	o.grants = map[string]grant{}
}

// record stores a heartbeat and reports whether the controller should run immediately.
func (o *Observer) record(host string, number uint64, reports []ha.Report) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	changed, newHost := o.tracker.Record(host, number, reports)
	for _, instance := range changed {
		o.changed[instance] = true
	}

	from := o.tracker.Hosts()[host]
	for instance, at := range from.ReportedAt {
		r := from.Reports[instance]
		switch {
		case at != from.At:
		case StalledFor(&r) >= ha.ContactTimeout:
			o.stalledAt = at
		case r.State == ha.Running && r.Primary && r.Open && r.DiskLevel != disk.Full && r.PortError == "":
			o.writableAt[instance] = o.tracker.LastTick() - StalledFor(&r)
		}
	}
	return newHost || len(changed) > 0
}

// StalledFor returns the longest time for which a commit, a login or a health check has been waiting for a primary. It
// is 0 for a standby that responds.
func StalledFor(r *ha.Report) time.Duration {
	if !r.Primary && !r.Unresponsive {
		return 0
	}

	// A lock in the database postgres can last long, while all other clients are served.
	login := min(time.Duration(r.Details.Access.Lock.WaitedMs)*time.Millisecond, model.BlockedAfter)
	check := r.HealthCheckAge - r.StarvedFor - ha.CheckInterval
	if r.Writing && !r.Frozen { // as right after a start, before the first check
		check = 0
	}
	return max(r.CommitWait, login, check)
}

// CalmFor reports whether, for the last d, no instance has changed its state, no primary has stalled and no host has
// fallen silent. It is much cheaper than the status of all clusters.
func (o *Observer) CalmFor(d time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.tracker.Now()
	for _, h := range o.tracker.Hosts() {
		silence := now - h.At
		if now-h.ChangedAt < d || (silence > ha.ContactTimeout && silence < ha.HangTimeout+d) {
			return false
		}
	}
	return now-o.stalledAt >= d
}

// outage returns the time since one of instances last reported that it accepts writes, or 0 if none ever did. Unlike
// observer time, it includes pauses of this daemon and is not reset when the Raft leader changes.
func (o *Observer) outage(instances []model.Instance) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	var last time.Duration
	for _, i := range instances {
		last = max(last, o.writableAt[i.Name])
	}
	if last == 0 {
		return 0
	}
	return o.tracker.LastTick() - last
}

// inquiries returns the result of ha.HeartbeatTracker.Inquiries for the hosts and the timeout in state.
func (o *Observer) inquiries(self string, state State) ([]ha.Inquiry, time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.standbyHosts == nil || o.hostsIndex != state.Index() {
		var names []string
		for h := range state.Hosts() {
			names = append(names, h.Name)
		}
		o.tracker.SetHosts(names)
		o.hostNames = names
		o.tracker.HostTimeout = time.Duration(HostTimeout.Get(state.SettingValue))
		o.hostsIndex = state.Index()
		o.standbyHosts = map[string][]string{}
	}

	return o.tracker.Inquiries(self, func(host string) []string {
		if _, known := o.standbyHosts[host]; !known {
			o.standbyHosts[host] = standbyHosts(state, host)
		}
		return o.standbyHosts[host]
	})
}

// recordAnswers ends the inquiries of one checker, given its answers by host.
func (o *Observer) recordAnswers(inquiries []ha.Inquiry, answers map[string]ha.Answer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, q := range inquiries {
		o.tracker.RecordAnswer(q, answers[q.Host])
	}
}

func (o *Observer) recordDecision(v *ha.View, d *ha.Decision) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tracker.RecordDecision(v, d)
}

// takeChanged returns the instances whose reports have changed since the last call.
func (o *Observer) takeChanged() map[string]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	changed := o.changed
	o.changed = map[string]bool{}
	return changed
}

// report returns the latest report of an instance and its age. A report that never arrived ages from since.
func (o *Observer) report(host, instance string, since time.Duration) (ha.Report, time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Report(host, instance, since)
}

func (o *Observer) now() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Now()
}

// Reports returns the latest report of every instance that has sent one, by instance name.
func (o *Observer) Reports() map[string]InstanceReport {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := map[string]InstanceReport{}
	for host, h := range o.tracker.Hosts() {
		for name, r := range h.Reports {
			age := o.tracker.Now() - h.ReportedAt[name] // a moved instance may also have a report from its old host
			if old, ok := all[name]; !ok || age < old.Age {
				all[name] = InstanceReport{Host: host, Report: r, Age: age}
			}
		}
	}
	return all
}

// Report returns the latest report of an instance from host. It returns false if there is none.
func (o *Observer) Report(host, instance string) (InstanceReport, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := o.tracker.Hosts()[host]
	if h == nil {
		return InstanceReport{}, false
	}
	r, ok := h.Reports[instance]
	return InstanceReport{Host: host, Report: r, Age: o.tracker.Now() - h.ReportedAt[instance]}, ok
}

// Hosts returns the status of each host, by name. It is empty until the first heartbeat has arrived.
func (o *Observer) Hosts() map[string]ha.HostStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := map[string]ha.HostStatus{}
	for host := range o.tracker.Hosts() {
		all[host] = o.tracker.Host(host)
	}
	for _, host := range o.hostNames {
		if len(all) > 0 && all[host].State == "" {
			all[host] = o.tracker.Host(host)
		}
	}
	return all
}

// Host returns the status of a host.
func (o *Observer) Host(name string) ha.HostStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracker.Host(name)
}

// InstanceReport is the latest report of an instance, with the host that sent it and its age in observer
// time.
type InstanceReport struct {
	Host   string
	Report ha.Report
	Age    time.Duration
}

// takeReply removes and returns the pending reply for host, which is empty if there is none.
func (o *Observer) takeReply(host string) heartbeatReply {
	o.mu.Lock()
	defer o.mu.Unlock()
	g := o.grants[host]
	delete(o.grants, host) // send it only once: a restarted daemon reuses sequence numbers
	return heartbeatReply{Granted: g.number, Leases: g.leases}
}

// sequences returns the sequence number of each host's last heartbeat.
func (o *Observer) sequences() map[string]uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := map[string]uint64{}
	for host, h := range o.tracker.Hosts() {
		all[host] = h.Sequence
	}
	return all
}
