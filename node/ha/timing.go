package ha

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// The protocol's timings are constants rather than settings because they depend on each other. In quorum mode
// they affect availability only. Only leases rely on them for safety.

// Heartbeats and failure detection.
const (
	// HeartbeatInterval is how often a daemon reports its instances.
	HeartbeatInterval = 300 * time.Millisecond
	// ContactTimeout is how long a member counts as in contact after a heartbeat.
	ContactTimeout = 2 * HeartbeatInterval
	// TickInterval is how often the controller calls Decide, and a host with a writing primary sends a heartbeat.
	TickInterval = 100 * time.Millisecond
	// MaxStoreAge is the oldest that the store's copy gets on a healthy host. Updates arrive every 0.5 s and are at most
	// 0.2 s old.
	MaxStoreAge = 700 * time.Millisecond
	// DefaultHostTimeout is the default of failover.host_timeout. It tolerates a virtual machine that pauses for 1 s.
	DefaultHostTimeout = 1100 * time.Millisecond
	// MinHostTimeout is the lowest value of that setting. The highest is HangTimeout.
	MinHostTimeout = 250 * time.Millisecond
	// CheckInterval is how often an agent checks its instance or probes a suspect primary, and how long it waits for
	// PostgreSQL.
	CheckInterval = time.Second
	// HangTimeout is how long a primary may be up without making progress, not counting waits for a CPU.
	HangTimeout = 10 * time.Second
	// ConfirmedHangTimeout replaces HangTimeout if the postmaster is suspended or a probe confirms the hang. Health checks
	// and probes that are older than this prove nothing.
	ConfirmedHangTimeout = 3 * time.Second
	// StarvedTimeout bounds the time for which waits for a CPU can excuse a lack of progress.
	StarvedTimeout = 30 * time.Second
	// FenceAfter is how long a primary stays open with neither store contact nor acknowledgements.
	FenceAfter = 5 * time.Second
)

// Standbys and the sync rule.
const (
	// StandbyTimeout is how long an unreachable or stopped standby stays in the sync rule.
	StandbyTimeout = 2 * time.Second
	// StallTimeout is how long a standby stays in the sync rule while it is behind and flushes nothing.
	StallTimeout = 10 * time.Second
	// WALWaitTimeout is how long a standby that accepts no connections waits for WAL before it is detached.
	// The primary may have removed that WAL.
	WALWaitTimeout = 20 * time.Second
	// CommitWaitWarning is the commit wait that triggers model.EventCommitsWait.
	CommitWaitWarning = 5 * time.Second
	// MinJoinDelay is how long a standby must stream before it joins the sync rule. The delay doubles with each
	// removal within RemovalWindow, up to MaxJoinDelay. The first standbys of a new cluster have none.
	MinJoinDelay  = 1 * time.Second
	MaxJoinDelay  = 60 * time.Second
	RemovalWindow = 10 * time.Minute
)

// Leases.
const (
	// LeaseDuration is how long a lease lasts. The primary counts from its request, the controller from the grant.
	LeaseDuration = 5 * time.Second
	// LeaseMargin is added by the controller. It must exceed the clock drift between hosts over one lease.
	LeaseMargin = 500 * time.Millisecond
	// LeaseStopMargin is how long before expiry a primary begins to stop. At expiry the guard kills it.
	LeaseStopMargin = 500 * time.Millisecond
	// FailsafeAfter is the time without a renewal after which a primary begins failsafe checks.
	FailsafeAfter = time.Second
	// FailsafeTimeout bounds the failsafe request to one member.
	FailsafeTimeout = time.Second
	// GuardTimeout is how long a required guard may be unavailable before the primary reports a failure.
	GuardTimeout = 10 * time.Second
)

// Elections, promotions and switchovers.
const (
	// SwitchoverTimeout is how long a switchover may take before it falls back to an election.
	SwitchoverTimeout = 10 * time.Second
	// PrepareTimeout is how long a switchover waits for the standbys before it stops the old primary anyway.
	PrepareTimeout = time.Second
	// ElectionGracePeriod is how long a stopped primary delays its restart, and how long an election without a
	// good candidate waits for more promises.
	ElectionGracePeriod = time.Second
	// ProgressTimeout is how long a promotion, catch-up or recovery may go without progress.
	ProgressTimeout = 10 * time.Second
	// MaxPromotionBackoff is the longest delay between attempts to promote the same instance. After
	// SlowRetryThreshold failures, which take several hours, SlowRetryInterval applies instead.
	MaxPromotionBackoff = 15 * time.Second
	SlowRetryThreshold  = 1000
	SlowRetryInterval   = 5 * time.Minute
)

// ArchiveTimeout is how long a cluster whose instances have all restarted waits for the answer of its repositories.
const ArchiveTimeout = 5 * time.Second

// Crashes and shutdowns.
const (
	// CrashLoopThreshold is the number of exits after which a restart no longer counts as progress by itself.
	CrashLoopThreshold = 5
	// CrashWindow is the period within which a second primary crash leads to a restart instead of a failover.
	CrashWindow = 10 * time.Minute
	// CrashRestartDelay is how long a crashed primary waits for a failover before it restarts.
	CrashRestartDelay = 700 * time.Millisecond
	// FailoverStopTimeout bounds the shutdown of an instance that must not keep running.
	FailoverStopTimeout = 5 * time.Second
	// PlannedStopTimeout bounds a requested shutdown.
	PlannedStopTimeout = 30 * time.Second
	// DetachTimeout is how long Detach waits for the WAL receiver to exit before it restarts the standby, not
	// counting waits for a CPU.
	DetachTimeout = 2 * time.Second
)

// CheckDelay returns by how much a health check is overdue at now if the previous one ended at ended. The agent had no
// CPU in that time, so it belongs to Report.StarvedFor. ended is 0 while a check is running.
func CheckDelay(ended, now time.Duration) time.Duration {
	if ended == 0 {
		return 0
	}
	return max(now-ended-CheckInterval, 0)
}

// IdlePollInterval is the least result of PollInterval for an idle instance.
const IdlePollInterval = 2 * HeartbeatInterval

// PollInterval returns how long an agent with no work waits before it observes its instance again; idle is
// the time since the WAL last advanced. Idle instances are polled less often, since a PostgreSQL exit or a
// spec change wakes the agent anyway. The exceptions are a primary with a lease, which must begin to stop in
// time, and one that may be cut off. No failover waits for news of a standby that is streaming and has long been idle.
func PollInterval(v *InstanceView, idle time.Duration) time.Duration {
	switch {
	case v.Postgres.CommitWait > TickInterval:
		return TickInterval
	case v.Leadership.Phase == model.Steady && !v.Leadership.Serving && idle <= HangTimeout:
		return TickInterval // a new cluster opens only after its standbys are seen to have started and connected
	case idle > HangTimeout && v.Postgres.Receiver != "":
		return 3 * IdlePollInterval
	case idle > ContactTimeout && !v.Leadership.UsesLease() && v.StoreAge <= MaxStoreAge:
		return IdlePollInterval
	}
	return HeartbeatInterval
}
