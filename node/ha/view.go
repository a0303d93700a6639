package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// View is the input of [Decide]: everything that the controller knows about one cluster. It round-trips
// through JSON, so a View captured in production can be replayed.
type View struct {
	Spec       Spec             `json:"spec"`
	Leadership model.Leadership `json:"leadership"`
	// Members are the instances assigned to the cluster, sorted by name.
	Members []Member `json:"members"`
	// Request is the pending operator request, or nil.
	Request *Request `json:"request,omitempty"`
	// PhaseAge is how long this controller has observed the current epoch and phase. A report that is younger
	// than PhaseAge was received during the phase.
	PhaseAge time.Duration `json:"phaseAge"`
	// Crashes counts the primary crashes within CrashWindow, including the current one.
	Crashes int `json:"crashes"`
	// MovedForSpace is true if a primary with a full disk began a switchover within CrashWindow.
	MovedForSpace bool `json:"movedForSpace,omitempty"`
	// CommitWaitWarned is true if model.EventCommitsWait was emitted and commits have been waiting ever since.
	CommitWaitWarned bool `json:"commitWaitWarned,omitempty"`
	// CommitsBlockedFor is how long the primary has been out of contact, and no probes have shown that it can commit
	// although a member was fit to probe it.
	CommitsBlockedFor time.Duration `json:"commitsBlockedFor,omitempty"`
	// LeaseAge is the time since the last lease renewal was granted. A new Raft leader counts from its own
	// election, because its predecessor may have granted one just before.
	LeaseAge time.Duration `json:"leaseAge"`
	// MassFailover is true during and shortly after the failovers of several clusters, as when a host is lost.
	MassFailover bool `json:"massFailover,omitempty"`
	// Outage is the time since a member last reported that it accepts writes, or zero if unknown. It is used
	// only to report how long a failover took.
	Outage time.Duration `json:"outage,omitempty"`
}

// Spec is the part of the cluster spec that affects failover.
type Spec struct {
	// LogicalSlots is the number of slots that the cluster has a record of.
	LogicalSlots int `json:"logicalSlots,omitempty"`
	// Acks is the number of standbys that should acknowledge each commit.
	Acks int `json:"acks"`
	// Strict forbids lowering that number when standbys fail (synchronous_mode_strict).
	Strict bool `json:"strict,omitempty"`
	// Floor forbids lowering it to zero once a standby has caught up. Strict takes precedence.
	Floor bool `json:"floor,omitempty"`
	// CrossDataCenter makes commits wait for standbys outside the primary's data center: half of them,
	// rounded up, or Acks of them if Strict is set.
	CrossDataCenter bool `json:"crossDataCenter,omitempty"`
	// Mode is the desired durability mode. Empty keeps the current mode.
	Mode model.Mode `json:"mode,omitempty"`
	// ReadFencing makes the primary serve only while it holds a lease, which prevents stale reads.
	ReadFencing bool `json:"readFencing,omitempty"`
	// Instances is the desired number of instances. Zero means that the cluster is stopped.
	Instances int `json:"instances"`
	// MaximumLag is maximum_lag_on_failover in bytes, or zero for no limit. It applies to lease mode only.
	MaximumLag int64 `json:"maximumLag,omitempty"`
	// OnTrial is true while an adoption may still return the cluster to its former owner. Nothing is decided then, so
	// the primary stays closed, and no instance is promoted or replaced.
	OnTrial bool `json:"onTrial,omitempty"`
}

// Request is a switchover, failover or maintenance request. The zero Request is a switchover to the best
// standby. The controller keeps it in the View until a [Decision] accepts or rejects it.
type Request struct {
	// To is the instance to promote. Empty leaves the choice to Decide.
	To model.Incarnation `json:"to,omitempty"`
	// Failover replaces the primary without its cooperation.
	Failover bool `json:"failover,omitempty"`
	// AllowDataLoss lets a failover promote To even if acknowledged commits may be lost.
	AllowDataLoss bool `json:"allowDataLoss,omitempty"`
	// OldPrimaryIsDead is the operator's assertion that the old primary is no longer running.
	OldPrimaryIsDead bool `json:"oldPrimaryIsDead,omitempty"`
	// AllowSlotLoss admits a switchover to a standby that lacks logical slots.
	AllowSlotLoss bool `json:"allowSlotLoss,omitempty"`
	// AllowCollationChange admits a switchover despite model.CollationReport.SwitchoverObstacle.
	AllowCollationChange bool `json:"allowCollationChange,omitempty"`
	// Unconfirmed lists the targets of a switchover whose hosts were asked in vain whether they are ready.
	Unconfirmed []model.Incarnation `json:"unconfirmed,omitempty"`
	// Pause, if not nil, pauses (true) or resumes (false) automatic failover.
	Pause *bool `json:"pause,omitempty"`
	// Reason describes a switchover that pgctl requested itself. The event appends " to INSTANCE".
	Reason string `json:"reason,omitempty"`
	// Schedule, if not nil, stores a task to be run later. A zero task cancels the stored one.
	Schedule *model.ScheduledTask `json:"schedule,omitempty"`
}

// isMaintenance reports whether r is a maintenance request, as opposed to a change of primary.
func (r *Request) isMaintenance() bool { return r.Pause != nil || r.Schedule != nil }

// IsSwitchover reports whether r asks for a switchover now.
func (r *Request) IsSwitchover() bool { return !r.Failover && !r.isMaintenance() }

// Member is the controller's knowledge of one assigned instance. Its durations are measured in observer time
// (see [HeartbeatTracker]).
type Member struct {
	Instance   string `json:"instance"`
	Host       string `json:"host"`
	DataCenter string `json:"dataCenter,omitempty"`
	// Incarnation is the one assigned in the store. Report is valid only if it names the same one.
	Incarnation model.Incarnation `json:"incarnation"`
	// Leaving is true if the instance is being removed or is about to be stopped, and should leave the sync rule.
	Leaving bool `json:"leaving,omitempty"`
	// Damaged is true if it has invalid pages. It is no target of a switchover, and loses ties in elections.
	Damaged bool `json:"damaged,omitempty"`
	// Misplaced is true if the spec no longer lists DataCenter. Such a member loses ties in elections.
	Misplaced bool `json:"misplaced,omitempty"`
	// Seniority is higher the longer Host has been in the applications' lists of hosts. It breaks ties in a switchover.
	// It is 0 if they need no list, or if the instance is not to stay there.
	Seniority int `json:"seniority,omitempty"`
	// Preference ranks DataCenter as the place of the primary. It is a priority that comes before Tags.Priority.
	Preference int `json:"preference,omitempty"`
	// Primaries is the number of other clusters whose primary is on Host. It breaks the last tie in elections.
	Primaries int `json:"primaries,omitempty"`
	// Tags are the per-instance settings from the spec.
	Tags model.Tags `json:"tags,omitzero"`
	// Report is the latest report, or the zero Report if none has been received.
	Report Report `json:"report"`
	// Age is the time since the last heartbeat that covered this instance.
	Age time.Duration `json:"age"`
	// HostStatus is the verdict on Host.
	HostStatus HostStatus `json:"hostStatus,omitzero"`
	// Unready is why the member would not work as the primary, or not for long.
	Unready string `json:"unready,omitempty"`
	// Strands is the number of other members that could not replicate from it.
	Strands int `json:"strands,omitempty"`
	// StreamingFor is how long the standby has streamed from the primary without interruption in this epoch.
	StreamingFor time.Duration `json:"streamingFor,omitempty"`
	// StalledFor is how long the standby's flush LSN has stood still while behind the primary's.
	StalledFor time.Duration `json:"stalledFor,omitempty"`
	// IdleFor is the time since Report.Progress or Report.State last changed, not counting crash loops.
	IdleFor time.Duration `json:"idleFor,omitempty"`
	// FullFor is how long the member has reported a full disk without interruption.
	FullFor time.Duration `json:"fullFor,omitempty"`
	// Removals counts the member's removals from the sync rule within RemovalWindow.
	Removals int `json:"removals,omitempty"`
	// ImpairmentWarned suppresses repeats of the standby.impaired event.
	ImpairmentWarned bool `json:"impairmentWarned,omitempty"`
	// HighWater is the highest position that the member is known to have replayed on the last steady
	// timeline; for the primary, the highest of any member. A member that later reports less was rolled back,
	// for example to a VM snapshot, and may lack commits that it acknowledged.
	HighWater model.Position `json:"highWater,omitzero"`
	// AskingFor is how long the member has been waiting for the first answer of the repositories.
	AskingFor time.Duration `json:"askingFor,omitempty"`
}

// State is the run state of an instance.
type State string

// Instance states.
const (
	Absent       State = "absent"       // the incarnation has no data directory
	Initializing State = "initializing" // initdb, base backup or pg_rewind in progress
	Down         State = "down"         // PostgreSQL is not running
	Starting     State = "starting"     // PostgreSQL is running but does not answer queries
	Running      State = "running"
)

// Report is the status of an instance, which its agent sends with each heartbeat. See [NewReport].
type Report struct {
	Instance    string            `json:"instance"`
	Incarnation model.Incarnation `json:"incarnation,omitempty"`
	SystemID    string            `json:"systemID,omitempty"`
	State       State             `json:"state"`
	// Detail describes the current activity or the last error.
	Detail string `json:"detail,omitempty"`
	// Queued is true if the instance's next step waits for its turn on the host. Detail describes the wait.
	Queued bool `json:"queued,omitempty"`
	// Failure, if not empty, is why the instance cannot be the primary now, for example a crash.
	Failure string `json:"failure,omitempty"`
	// NeedsWAL is true for a standby that accepts no connections until it receives more WAL. It can be
	// recruited, but no other instance can stream from it.
	NeedsWAL bool `json:"needsWAL,omitempty"`
	// DiskFull is true if the data disk or the WAL disk has no room for WAL, not even from its reserve.
	DiskFull bool `json:"diskFull,omitempty"`
	// PortError, if not empty, says which hosts cannot connect to the instance's port. No host that tried could. It
	// remains while PostgreSQL is down.
	PortError string `json:"portError,omitempty"`
	// Readiness also remains while PostgreSQL is down.
	Readiness model.Readiness `json:"readiness,omitzero"`
	// DiskLevel is that of the fuller one. At disk.Full, a primary refuses writes but is otherwise healthy.
	DiskLevel disk.Level `json:"diskLevel,omitempty"`
	// ArchiveBacklog is true if a primary is short of space while it keeps much WAL that it cannot archive.
	ArchiveBacklog bool `json:"archiveBacklog,omitempty"`
	// Unresponsive is true if PostgreSQL used to accept connections and no longer answers.
	Unresponsive bool `json:"unresponsive,omitempty"`
	// Frozen is true if the postmaster was suspended by a signal such as SIGSTOP.
	Frozen bool `json:"frozen,omitempty"`
	// StoreAge is the time since the host last knew its copy of the store to be current.
	StoreAge time.Duration `json:"storeAge,omitempty"`
	// IncarnationLost, if not empty, is why the data directory is unusable and must be reinitialized.
	IncarnationLost string `json:"incarnationLost,omitempty"`
	// Primary is true if PostgreSQL is out of recovery, whatever the Leadership says.
	Primary bool `json:"primary,omitempty"`
	// Open is true if clients may be admitted. A closed instance admits only its agent and other members.
	Open bool `json:"open,omitempty"`
	// Opening is PostgresStatus.Opening.
	Opening bool `json:"opening,omitempty"`
	// Writing is true if the primary is generating WAL. Its host then sends a heartbeat every TickInterval.
	Writing bool `json:"writing,omitempty"`
	// Epoch is the epoch of the Leadership on which the agent last acted.
	Epoch model.Epoch `json:"epoch"`
	// End is the end of the flushed WAL: written on a primary, received on a standby.
	End model.Position `json:"end"`
	// Replayed is the replay LSN of a standby.
	Replayed model.LSN `json:"replayed"`
	// Cold is Local.Cold.
	Cold bool `json:"cold,omitempty"`
	// AwaitsComparison is true for a cold primary that stays stopped until it has been compared with the other copies.
	AwaitsComparison bool `json:"awaitsComparison,omitempty"`
	// Stored is the end of the WAL while that cannot grow, and unknown otherwise. Unlike a promise, it leaves out a torn
	// last record as soon as replay has got there.
	Stored model.Position `json:"stored,omitzero"`
	// Acknowledged is Local.Acknowledged, or a later such position. It is left out for an open, steady primary.
	Acknowledged model.Position `json:"acknowledged,omitzero"`
	// Missing is set while the instance keeps WAL that the primary lacks because hosts went back in time.
	Missing *model.MissingWAL `json:"missing,omitempty"`
	// Archive is what the repositories hold. A cold instance asks them; any other reports what it happens to know.
	Archive model.ArchivedWAL `json:"archive,omitzero"`
	// Parent is where the current timeline forked, according to the instance's own history file.
	Parent model.TimelineSwitch `json:"parent"`
	// Upstream is the application_name of the WAL receiver, or empty if none is running.
	Upstream string `json:"upstream,omitempty"`
	// PrimaryEnd is the primary's end of WAL as last seen by this standby.
	PrimaryEnd model.LSN `json:"primaryEnd,omitempty"`
	// HealthCheckAge is the time since PostgreSQL last passed the agent's health check.
	HealthCheckAge time.Duration `json:"healthCheckAge"`
	// StarvedFor is the part of HealthCheckAge in which PostgreSQL or the agent was waiting for a CPU.
	StarvedFor time.Duration `json:"starvedFor,omitempty"`
	// Overloaded is true if the processes of the host wait long for a CPU; see package budget.
	Overloaded bool `json:"overloaded,omitempty"`
	// Progress is an opaque value that changes while the instance is cloning, recovering or writing.
	Progress uint64 `json:"progress"`
	// Version is the PostgreSQL version, such as "15.18".
	Version string `json:"version,omitempty"`

	// ReplayPaused is true if WAL replay is paused on a standby.
	ReplayPaused bool `json:"replayPaused,omitempty"`
	// ReplayLag is how long a standby has been behind the WAL that it knows of, or without a WAL receiver. It plays no
	// part in failover.
	ReplayLag time.Duration `json:"replayLag,omitempty"`
	// Collations breaks ties in elections, and restricts the targets of switchovers.
	Collations model.CollationReport `json:"collations,omitzero"`

	// HighestEpoch is the highest epoch that the instance has durably promised or served as primary.
	HighestEpoch model.Epoch `json:"highestEpoch,omitempty"`
	// Promise is set only while the instance is a standby with neither an upstream nor a WAL receiver.
	Promise *Promise `json:"promise,omitempty"`
	// StoppedAt is set after the primary has shut down for a switchover.
	StoppedAt *Shutdown `json:"stoppedAt,omitempty"`
	// Senders lists the members that stream from this instance.
	Senders []WALSender `json:"senders,omitempty"`
	// Promoted is the instance's last completed promotion.
	Promoted *Promotion `json:"promoted,omitempty"`
	// Confirmed is the sync rule that the running postmaster has been verified to enforce.
	Confirmed *Confirmation `json:"confirmed,omitempty"`
	// NewerRule is the sync rule of an open primary in HighestEpoch. It is set only in phase Unknown, and
	// only if the restored store has an older rule.
	NewerRule *model.SyncRule `json:"newerRule,omitempty"`
	// Probe is the result of this member's latest probe of the primary.
	Probe *Probe `json:"probe,omitempty"`
	// CommitWait is the age of the oldest commit that is waiting for synchronous standbys.
	CommitWait time.Duration `json:"commitWait,omitempty"`
	// UnackedFor is the time since enough standbys to complete a commit last replied to the primary.
	UnackedFor time.Duration `json:"unackedFor,omitempty"`
	// PendingRestart lists the changed settings that require a restart.
	PendingRestart []string `json:"pendingRestart,omitempty"`
	// RestartInPlace is true if they require restarting the primary itself instead of a switchover.
	RestartInPlace bool `json:"restartInPlace,omitempty"`
	// Restarted is the last model.Instance.Restart that was carried out.
	Restarted uint64 `json:"restarted,omitempty"`
	// AppliedRevision is the revision of the spec that PostgreSQL has loaded.
	AppliedRevision uint64 `json:"appliedRevision,omitempty"`
	// SpecRejected is true if PostgreSQL rejected the current spec and still runs with an earlier one.
	SpecRejected bool `json:"specRejected,omitempty"`
	// Settings tells how else the running PostgreSQL differs from the spec.
	Settings Settings `json:"settings,omitzero"`
	// LastError is the error of the last step while PostgreSQL is not running. It remains during the next attempt.
	LastError string `json:"lastError,omitempty"`

	// LogicalSlots breaks ties in elections, and restricts the targets of switchovers.
	LogicalSlots model.SlotReports `json:"logicalSlots,omitempty"`

	// Leased is true if more than LeaseStopMargin remains of the instance's lease.
	Leased bool `json:"leased,omitempty"`
	// Guarded is true if the host's guard is required or responding.
	Guarded bool `json:"guarded,omitempty"`
	// Armed is true if a responding guard will kill the instance when its lease expires.
	Armed bool `json:"armed,omitempty"`
	// FailsafePrimary is Local.FailsafePrimary.
	FailsafePrimary model.Incarnation `json:"failsafePrimary,omitempty"`
	// FailsafeAge is the time since the member last approved a failsafe check. Approvals are not durable, so
	// the start of the agent counts as one.
	FailsafeAge time.Duration `json:"failsafeAge,omitempty"`

	// Details is passed on to the API. No decision may read it.
	Details model.InstanceDetails `json:"details,omitzero"`
}

// Settings describes parameters that are not in effect. It plays no part in failover.
type Settings struct {
	// RestartHeld is true if no change of the spec has caused Report.PendingRestart. No plan has announced that
	// restart, so it waits for an operator.
	RestartHeld bool `json:"restartHeld,omitempty"`
	// LimitsRaised is true while a standby keeps limits such as max_connections at its primary's higher values.
	LimitsRaised bool `json:"limitsRaised,omitempty"`
}

// Promise is an instance's durable guarantee that it will acknowledge no WAL to the primary of an epoch
// before Epoch. It plays the role of a vote in Raft.
type Promise struct {
	Epoch model.Epoch `json:"epoch"`
	// Position is the end of the instance's WAL, determined from its data directory alone.
	Position model.Position `json:"position"`
	// Foreign is true if pgctl never directed the instance to that timeline (see Local.AcceptsTimeline).
	Foreign bool `json:"foreign,omitempty"`
}

// Shutdown records the clean shutdown of a primary for the switchover of Epoch.
type Shutdown struct {
	Epoch model.Epoch `json:"epoch"`
	// At is the start of the shutdown checkpoint record.
	At model.Position `json:"at"`
}

// WALSender is a member's row in pg_stat_replication.
type WALSender struct {
	// Incarnation and Epoch are parsed from application_name.
	Incarnation model.Incarnation `json:"incarnation"`
	Epoch       model.Epoch       `json:"epoch"`
	// Streaming is false during catch-up and for base backups.
	Streaming bool `json:"streaming"`
	// Flushed is flush_lsn.
	Flushed model.LSN `json:"flushed"`
	// ReplyTime is reply_time. It comes from the standby's clock, so only changes are meaningful.
	ReplyTime int64 `json:"-"`
}

// Promotion records a completed promotion. Its JSON encoding is an on-disk format.
type Promotion struct {
	Epoch    model.Epoch    `json:"epoch"`
	Timeline model.Timeline `json:"timeline"`
	// Record is the end of the first WAL record on the new timeline.
	Record model.LSN `json:"record"`
}

// Confirmation identifies a sync rule that the primary has verified to be in effect:
// synchronous_standby_names is durable, all WAL senders obey it, and enough of its standbys have flushed
// every earlier commit.
type Confirmation struct {
	Epoch   model.Epoch `json:"epoch"`
	Version uint64      `json:"version"`
}

// Probe is the result of a member connecting directly to the primary's PostgreSQL. Probes distinguish a
// failed primary from a failed daemon, and confirm a hang.
type Probe struct {
	Primary model.Incarnation `json:"primary"`
	Epoch   model.Epoch       `json:"epoch"`
	// Progress is true if the primary is open and WAL that it has just written reached this member.
	Progress bool `json:"progress"`
	// Answered is true if PostgreSQL responded at all.
	Answered bool `json:"answered"`
	// Refused is true if the host is up but refused the connection.
	Refused bool `json:"refused"`
	// Closed is true if PostgreSQL responded but does not admit clients.
	Closed bool `json:"closed"`
	// RequiredAcks is the number of standbys required by the primary's synchronous_standby_names.
	RequiredAcks int `json:"requiredAcks"`
	// Synchronous is true if this member counts towards RequiredAcks.
	Synchronous bool `json:"synchronous"`
	// Age is the age of the result when the report was sent.
	Age time.Duration `json:"age"`
}

// promotionBlocker returns why m must not become the primary regardless of its WAL position, or "".
func (m *Member) promotionBlocker() string {
	switch {
	case !m.Tags.Promotable():
		return m.Tags.PromotionBlocker()
	case m.Report.DiskFull:
		return "its disk is full"
	case m.Report.Missing != nil:
		return "its history has forked from the primary's"
	}
	return ""
}

// syncBlocker returns why m must not be a synchronous standby, or "".
func (m *Member) syncBlocker() string {
	switch {
	case m.Tags.NoSync:
		return "noSync is set"
	case m.Tags.Delay > 0:
		return "replayDelay is set"
	case m.Tags.From != "":
		return "it replicates from " + m.Tags.From
	case m.Report.DiskFull:
		return "its disk is full"
	case m.Report.Missing != nil:
		return "its history has forked from the primary's"
	}
	return ""
}

// maxBacklog is the amount of WAL, in bytes, that a standby can be expected to replay within a few seconds.
const maxBacklog = 64 << 20

// backlog returns why m's replay is too far behind for a switchover or for joining the sync rule, or "".
func (m *Member) backlog() string {
	if m.Report.ReplayPaused {
		return "WAL replay is paused (resume it with pg_wal_replay_resume)"
	}
	if m.Report.Replayed > 0 && m.Report.Replayed+maxBacklog < m.Report.End.LSN {
		return "replay lag exceeds 64 MB"
	}
	return ""
}

// inContact reports whether m has reported within ContactTimeout, and its daemon is not known to be gone since.
func (m *Member) inContact() bool {
	return m.hasReport() && m.Age <= ContactTimeout &&
		m.HostStatus.State != model.HostUnreachable && m.HostStatus.State != model.HostStopped
}

// late reports whether m is out of contact only briefly, and with no sign that its host or daemon is gone. A busy host
// is often late, so planned work waits for it.
func (m *Member) late() bool {
	return m.hasReport() && m.Age > ContactTimeout && m.Age <= StandbyTimeout &&
		m.HostStatus.State != model.HostUnreachable && m.HostStatus.State != model.HostStopped
}

// failed reports whether m's agent has been silent for too long to wait for it.
func (m *Member) failed() bool { return m.HostStatus.failed(m.Age) }

// hasReport reports whether m.Report describes the assigned incarnation.
func (m *Member) hasReport() bool {
	return m.Report.Incarnation == m.Incarnation && m.Incarnation != ""
}

// awaitsCPU reports whether only other work of its host keeps m from starting: it waits for its turn, or starts slowly
// on an overloaded host. stateAge is the time since its state has changed.
func (m *Member) awaitsCPU(stateAge time.Duration) bool {
	r := &m.Report
	slow := r.State == Starting && !r.Unresponsive && r.Overloaded && stateAge < StarvedTimeout
	return m.inContact() && (r.Queued && r.State == Down || slow)
}

// crashed reports whether m has failed and PostgreSQL is down.
func (m *Member) crashed() bool { return m.Report.Failure != "" && m.Report.State == Down }

// dead reports whether a standby has been unreachable or down for too long to stay in the sync rule.
func (m *Member) dead() bool {
	if !m.hasReport() { // give a new Raft leader time to receive the first report
		return m.IdleFor > StandbyTimeout
	}
	return m.Age > StandbyTimeout || m.Report.IncarnationLost != "" || m.Report.State == Absent ||
		m.Report.State == Down && m.IdleFor > StandbyTimeout
}

// lost reports whether m's incarnation is unusable or already recorded as lost. A lost incarnation must never
// rejoin a sync rule, even if it streams.
func (v *View) lost(m *Member) bool {
	return m.Report.IncarnationLost != "" || m.Report.State == Absent ||
		slices.Contains(ElectionRule(&v.Leadership).Lost, m.Incarnation)
}

// usable reports whether the incarnation is assigned and not known to be lost.
func (v *View) usable(incarnation model.Incarnation) bool {
	m := v.member(incarnation)
	return m != nil && (!m.hasReport() || !v.lost(m))
}

// member returns the member with the given incarnation, or nil.
func (v *View) member(incarnation model.Incarnation) *Member {
	for i := range v.Members {
		if v.Members[i].Incarnation == incarnation && incarnation != "" {
			return &v.Members[i]
		}
	}
	return nil
}

// nameOf returns the instance name of an incarnation, for use in messages.
func (v *View) nameOf(incarnation model.Incarnation) string {
	if m := v.member(incarnation); m != nil {
		return m.Instance
	}
	return "a former instance (incarnation " + string(incarnation) + ")"
}

// sender returns the WAL sender through which the incarnation streams from primary in the current epoch.
func (v *View) sender(primary *Member, incarnation model.Incarnation) (WALSender, bool) {
	for _, s := range primary.Report.Senders {
		if s.Incarnation == incarnation && s.Epoch == v.Leadership.Epoch && s.Streaming {
			return s, true
		}
	}
	return WALSender{}, false
}
