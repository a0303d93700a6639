package ha

import "time"

// The numbers of docs/failover.md. They are constants, not settings: each was chosen together with
// the others, and a cluster whose safety depended on them would be wrong (only lease mode's does).
const (
	Heartbeat            = 300 * time.Millisecond  // a daemon speaks
	Fresh                = 2 * Heartbeat           // heard within this: in contact
	Tick                 = 100 * time.Millisecond  // the controllers decide
	AskAfter             = 600 * time.Millisecond  // of silence, the members are asked to prove the leader; see Member.sooner
	DetectLeast          = 1400 * time.Millisecond // a host that stood still for 1 s may have spoken 0.3 s before; likewise
	CutOffStoreAge       = 700 * time.Millisecond  // no server reaches a host without the state for so long: it comes every 0.5 s, 0.2 s old at most
	CutOffCommitWait     = 400 * time.Millisecond  // and no members, if commits wait for so long,
	CutOffReplyAge       = 1400 * time.Millisecond // or if they have not answered for so long: they do so every second, and are looked for every Heartbeat
	DetectMost           = 10 * time.Second
	HangTimeout          = 10 * time.Second // answers without progress are life for that long
	ConfirmedHangTimeout = 3 * time.Second  // the same when the postmaster is stopped, or members see no progress
	ProbeUnhealthyAfter  = 2 * time.Second  // without a proof of health, the members are asked to prove the leader
	CommitWaitWarning    = 5 * time.Second  // a commit that waits so long is an event
	MaxHealthCheckAge    = 3 * time.Second  // a proof of health no older than that: made every second
	StandbyTimeout       = 2 * time.Second  // an unheard standby is taken out of the rule
	WALWaitTimeout       = 20 * time.Second // a standby that takes no sessions waits for its leader's log; it may be gone there
	StallTimeout         = 10 * time.Second // a standby whose flush position stands still while it is owed WAL
	MinJoinDelay         = 1 * time.Second  // of good streaming, doubling with each removal in RemovalWindow
	MaxJoinDelay         = 60 * time.Second
	RemovalWindow        = 10 * time.Minute
	FenceAfter           = 5 * time.Second // without servers and without acknowledgements a leader closes
	LeaseTime            = 5 * time.Second
	LeaseMargin          = 500 * time.Millisecond // more than clocks drift apart over one lease
	LeaseStopMargin      = 500 * time.Millisecond // before its lease ends a leader begins to stop; then its guard kills it
	VouchAfter           = time.Second            // without a renewal a leader asks its members whether it may go on
	VouchTimeout         = time.Second            // for one member's answer
	GuardTimeout         = 10 * time.Second       // a required guard that is silent for that long makes its leader fail
	SwitchoverWithin     = 10 * time.Second
	PrepareTimeout       = time.Second            // then the old leader stops, although not everybody is ready
	ElectionGracePeriod  = time.Second            // that a leader which stopped, or crashed, leaves to the others
	PromotionStall       = 10 * time.Second       // no progress of anybody needed: the promotion failed
	MaxPromotionBackoff  = 15 * time.Second       // at most, between two attempts to promote the same instance
	SlowRetryThreshold   = 1000                   // after that many, in some hours, nobody hurries any more
	SlowRetryInterval    = 5 * time.Minute        // between two attempts from then on
	CrashLoopThreshold   = 5                      // from then on a server that ends each time makes progress only where it gets further
	CrashWindow          = 10 * time.Minute       // a second crash within it is restarted in place
	CrashRestartDelay    = 700 * time.Millisecond // that a crashed leader waits for a handover before it starts in place
	StopFailover         = 5 * time.Second        // stop budgets
	StopPlanned          = 30 * time.Second
	DetachWithin         = 300 * time.Millisecond // then a standby with a stuck receiver is restarted without upstream
)

// Rest is how long an agent that has nothing to do waits before it looks at its instance again, whose log has stood still
// for that long. A host at rest is not woken up for it more than needed; the end of a server, or a change of what is
// declared, wakes the agent anyway. A leader by lease has to begin its stop in time, and one that is cut off has to say so.
func Rest(v *InstanceView, idle time.Duration) time.Duration {
	switch {
	case v.Server.Waiting > Tick:
		return Tick
	case idle > Fresh && !v.Leadership.UsesLease() && v.StoreAge <= CutOffStoreAge:
		return 2 * Heartbeat
	}
	return Heartbeat
}
