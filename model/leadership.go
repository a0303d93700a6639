package model

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Incarnation identifies one data directory from its creation to its removal. It consists of 8 random
// characters (a–z, 0–9). Sync rules and promises refer to incarnations, so a reinitialized instance is never
// credited with commits that its previous data directory acknowledged.
type Incarnation string

var incarnationPattern = regexp.MustCompile(`^[a-z0-9]{8}$`)

// Valid reports whether the incarnation is well formed.
func (i Incarnation) Valid() bool { return incarnationPattern.MatchString(string(i)) }

// MemberName returns the application_name with which a standby streams in epoch e: "pgctl.INCARNATION@EPOCH".
// A standby uses it only after comparing its timeline history with that epoch's primary.
func (i Incarnation) MemberName(e Epoch) string {
	return "pgctl." + string(i) + "@" + strconv.FormatUint(uint64(e), 10)
}

// Slot returns the name of the physical replication slot that the other instances keep for the incarnation.
func (i Incarnation) Slot() string { return "pgctl_" + string(i) }

var memberPattern = regexp.MustCompile(`^pgctl\.(?:.+\.)?([a-z0-9]{8})@([0-9]{1,19})$`)

// ParseMemberName is the inverse of MemberName, with or without a label. The result is false for any other
// application_name.
func ParseMemberName(name string) (Incarnation, Epoch, bool) {
	m := memberPattern.FindStringSubmatch(name)
	if m == nil {
		return "", 0, false
	}
	e, err := strconv.ParseUint(m[2], 10, 64)
	return Incarnation(m[1]), Epoch(e), err == nil
}

// maxLabel keeps a member name with any epoch within the 63 bytes of an application_name.
const maxLabel = 63 - len("pgctl..INCARNAT@") - 19

// LabelMemberName returns the form of a MemberName that PostgreSQL gets, so that people and their tools recognize the
// standby: "pgctl.INSTANCE.INCARNATION@EPOCH". A long instance name loses the end of its cluster's name. The protocol
// ignores the label. Any other name, and any name for an empty instance, is returned unchanged.
func LabelMemberName(name, instance string) string {
	if _, _, isMember := ParseMemberName(name); !isMember || instance == "" {
		return name
	}
	if excess := len(instance) - maxLabel; excess > 0 {
		base, _ := SplitInstanceName(instance)
		instance = base[:max(len(base)-excess, 0)] + instance[len(base):]
	}
	return "pgctl." + instance + strings.TrimPrefix(UnlabelMemberName(name), "pgctl")
}

// UnlabelMemberName is the inverse of LabelMemberName.
func UnlabelMemberName(name string) string {
	m := memberPattern.FindStringSubmatch(name)
	if m == nil {
		return name
	}
	return "pgctl." + m[1] + "@" + m[2]
}

// Epoch numbers the attempts to establish a primary, like a term in Raft. A new epoch is committed to the
// store before any host acts on it.
type Epoch uint64

// Mode is the mechanism that fences a former primary.
type Mode string

// Fencing modes.
const (
	Quorum Mode = "quorum" // synchronous replication: a former primary cannot collect enough acknowledgements
	Lease  Mode = "lease"  // asynchronous replication: a primary stops when its lease expires
)

// Phase is the state of a cluster in the failover protocol.
type Phase string

// Phases, as described in docs/internals/protocol.md.
const (
	Bootstrapping Phase = "bootstrapping" // the first primary is running initdb
	Steady        Phase = "steady"        // the primary may acknowledge commits
	Recruiting    Phase = "recruiting"    // standbys promise not to acknowledge the former primary
	Promoting     Phase = "promoting"     // the chosen standby is being promoted and is closed to clients
	Following     Phase = "following"     // a standby cluster has no primary; Primary is its standby leader
	Unknown       Phase = "unknown"       // the store was restored and may be stale; no automatic failover
)

// Stable reports whether the cluster has its primary or standby leader, so that instances may be added or restarted.
func (p Phase) Stable() bool { return p == Steady || p == Following }

// SyncRule is the condition for acknowledging a commit: any Acks of Standbys must have flushed it. It
// corresponds to synchronous_standby_names on Primary. Lost lists the incarnations that may have acknowledged
// commits under the rule and whose data no longer exists.
//
// Acks ≤ len(Standbys)+len(Lost) always holds. A newly requested rule has Acks ≤ len(Standbys), and Acks is 0
// only if there are no standbys.
type SyncRule struct {
	Primary  Incarnation   `json:"primary"`
	Standbys []Incarnation `json:"standbys,omitempty"` // sorted
	Acks     int           `json:"acks"`
	Lost     []Incarnation `json:"lost,omitempty"` // sorted
	Version  uint64        `json:"version"`        // incremented by every requested change and every loss
}

// HasStandby reports whether incarnation is in Standbys.
func (r SyncRule) HasStandby(incarnation Incarnation) bool {
	return slices.Contains(r.Standbys, incarnation)
}

// Switchover is an operator-requested change of primary that is in progress. A new Raft leader restarts its
// timeout.
type Switchover struct {
	From      Incarnation   `json:"from"`
	To        Incarnation   `json:"to,omitempty"`       // empty selects the best candidate
	Timeout   time.Duration `json:"timeout"`            // time for From to stop; 0 for a manual failover
	StoppedAt Position      `json:"stoppedAt"`          // end of From's WAL, once reported
	Prepared  bool          `json:"prepared,omitempty"` // To is ready, so From may stop
	Released  bool          `json:"released,omitempty"` // To cannot take over directly; a normal election follows
	Lossy     bool          `json:"lossy,omitempty"`    // the operator accepted the loss of acknowledged commits
	Fence     bool          `json:"fence,omitempty"`    // despite Lossy, wait until From can no longer commit

	// ElectionAge is how long the election of this epoch had run when a manual failover was requested. It is for display
	// only.
	ElectionAge time.Duration `json:"electionAge,omitempty"`
}

// CatchUp makes the recruit Incarnation stream missing WAL from the recruit From, which is ahead but is not
// eligible for promotion.
type CatchUp struct {
	Incarnation Incarnation `json:"incarnation"`
	From        Incarnation `json:"from"`
	Abandoned   bool        `json:"abandoned,omitempty"` // the catch-up failed; the recruit renews its promise
}

// TimelineState is the outcome of the promotion that created a timeline.
type TimelineState string

// Timeline states.
const (
	TimelineAllocated TimelineState = "allocated" // promotion in progress; no commit acknowledged yet
	TimelineSteady    TimelineState = "steady"    // the primary reached the Steady phase
	TimelineFailed    TimelineState = "failed"    // the promotion was abandoned
	TimelineForeign   TimelineState = "foreign"   // created by a promotion outside pgctl
)

// TimelineRecord is an entry of a cluster's failover history. It is created when the timeline ID is allocated
// and completed when the primary reaches the Steady phase.
type TimelineRecord struct {
	Timeline  Timeline          `json:"timeline"`
	Epoch     Epoch             `json:"epoch"`
	Primary   Incarnation       `json:"primary"`
	Parent    Timeline          `json:"parent,omitempty"`
	Switch    LSN               `json:"switch,omitempty"` // switch point on Parent; 0 until steady
	State     TimelineState     `json:"state"`
	Reason    string            `json:"reason"` // why Primary was chosen; for display only
	At        time.Time         `json:"at"`     // time of allocation
	Durations FailoverDurations `json:"durations"`

	// The remaining fields say what protected the commits of the former primary. Only an election or a switchover sets
	// them.

	// Mode is the one that the cluster was in.
	Mode Mode `json:"mode,omitempty"`
	// CleanShutdown is set if the former primary had shut down, and the timeline continues all of its WAL.
	CleanShutdown bool `json:"cleanShutdown,omitempty"`
	// DataLossAccepted is set after a failover with --allow-data-loss, and after any manual one in a restored store.
	// Instances that may hold later commits keep their data instead of being rewound.
	DataLossAccepted bool `json:"dataLossAccepted,omitempty"`
	// Verified is set on the record of a store restore if the primary was confirmed without an operator, so that nobody
	// has accepted a loss.
	Verified bool `json:"verified,omitempty"`
	// UnsafeCommits is set if the former primary last reported a setting that lowers synchronous_commit. The store copies
	// it from the cluster's status.
	UnsafeCommits bool `json:"unsafeCommits,omitempty"`
	// Comparison is set if no quorum of instances had kept running.
	Comparison *Comparison `json:"comparison,omitempty"`
	// AfterRevert is set if an instance was known to have gone back in time.
	AfterRevert bool `json:"afterRevert,omitempty"`
	// Missing is set once an instance has returned with commits that this timeline lacks. It is never modified.
	Missing *MissingWAL `json:"missing,omitempty"`
}

// FailoverDurations breaks down the duration of a change of primary, as measured by the Raft leader. It is
// zero while the change is in progress.
type FailoverDurations struct {
	Detection time.Duration `json:"detection,omitempty"` // last sign of the former primary to start of election
	// BeforeRequest is how much longer the outage had lasted when a switchover or a manual failover was requested.
	BeforeRequest time.Duration `json:"beforeRequest,omitempty"`

	Election  time.Duration `json:"election,omitempty"`  // until a candidate was chosen
	Promotion time.Duration `json:"promotion,omitempty"` // until it was promoted and had enough standbys
	Opening   time.Duration `json:"opening,omitempty"`   // until it accepted clients
}

// Total returns the sum of all stages.
func (t FailoverDurations) Total() time.Duration {
	return t.Detection + t.BeforeRequest + t.Election + t.Promotion + t.Opening
}

// Leadership is a cluster's leader lock and the replicated state of its failover protocol. Each agent derives
// its actions from this record and its local state alone.
type Leadership struct {
	Cluster       string           `json:"cluster"`
	Mode          Mode             `json:"mode"`
	NextMode      Mode             `json:"nextMode,omitempty"`    // target of a mode change in progress
	ReadFencing   bool             `json:"readFencing,omitempty"` // the primary needs a lease in either mode
	Paused        bool             `json:"paused,omitempty"`      // automatic failover is disabled
	Epoch         Epoch            `json:"epoch"`
	Phase         Phase            `json:"phase"`
	Primary       Incarnation      `json:"primary,omitempty"`     // holder of the lock; empty while recruiting
	SteadyEpoch   Epoch            `json:"steadyEpoch,omitempty"` // last steady epoch, to which Rule belongs
	Serving       bool             `json:"serving,omitempty"`     // the cluster has accepted clients at least once
	Rule          SyncRule         `json:"rule"`
	NextRule      *SyncRule        `json:"nextRule,omitempty"` // requested, but not yet confirmed by the primary
	Joint         *SyncRule        `json:"joint,omitempty"`    // covers Rule and every NextRule requested since
	Switchover    *Switchover      `json:"switchover,omitempty"`
	CatchUp       *CatchUp         `json:"catchUp,omitempty"` // only while recruiting
	Scheduled     *ScheduledTask   `json:"scheduled,omitempty"`
	DetectionTime time.Duration    `json:"detectionTime,omitempty"` // time taken to detect the last failure
	BeforeRequest time.Duration    `json:"beforeRequest,omitempty"` // see FailoverDurations
	History       []TimelineRecord `json:"history,omitempty"`       // oldest first
	SystemID      string           `json:"systemID,omitempty"`
	Revision      uint64           `json:"revision"` // store index of the last change

	// PrunedPromotions counts the completed promotions whose records have left History.
	PrunedPromotions int `json:"prunedPromotions,omitempty" level:"2"`

	// ReservedTimeline is the highest timeline seen on an instance or in a repository without having been allocated, or
	// zero. Such IDs come from promotions outside pgctl, or from another copy of the cluster, and are never allocated.
	ReservedTimeline Timeline `json:"reservedTimeline,omitempty"`
	// ReservedEpoch and ReservedRuleVersion are the highest that changes have used which a reverted store has lost, or
	// zero. Their timelines count towards ReservedTimeline.
	ReservedEpoch       Epoch  `json:"reservedEpoch,omitempty"`
	ReservedRuleVersion uint64 `json:"reservedRuleVersion,omitempty"`

	// ColdStart is empty in the phases steady and unknown.
	ColdStart ColdStart `json:"coldStart,omitempty"`
	// ChosenAt is the end of the WAL that Primary had when it was last elected, or resumed after a cold start.
	ChosenAt Position `json:"chosenAt,omitzero"`
	// Revert is nil unless copies are known to have gone back in time.
	Revert *Revert `json:"revert,omitempty"`
}

// EffectiveRule returns the rule that the primary must configure: NextRule if there is one, otherwise Rule.
func (l *Leadership) EffectiveRule() SyncRule {
	if l.NextRule != nil {
		return *l.NextRule
	}
	return l.Rule
}

// RequiresLease reports whether the primary may accept clients only while it holds a lease.
func (l *Leadership) RequiresLease() bool { return l.Mode == Lease || l.ReadFencing }

// UsesLease reports whether the primary is granted leases. That begins before a change to lease mode
// completes.
func (l *Leadership) UsesLease() bool { return l.RequiresLease() || l.NextMode == Lease }

// Record returns the history entry of timeline t.
func (l *Leadership) Record(t Timeline) (TimelineRecord, bool) {
	for _, r := range l.History {
		if r.Timeline == t {
			return r, true
		}
	}
	return TimelineRecord{}, false
}

// LastSteady returns the record of the latest timeline that reached the steady phase, or the zero value.
func (l *Leadership) LastSteady() TimelineRecord {
	for _, r := range slices.Backward(l.History) {
		if r.State == TimelineSteady {
			return r
		}
	}
	return TimelineRecord{}
}

// Chosen returns the incarnation most recently chosen for promotion since the last steady epoch. Once there
// is one, the former primary may no longer resume.
func (l *Leadership) Chosen() (Incarnation, bool) {
	for _, r := range slices.Backward(l.History) {
		if r.Epoch > l.SteadyEpoch && r.State != TimelineForeign {
			return r.Primary, true
		}
	}
	return "", false
}

// IsNewcomer reports whether i was added to a serving cluster, and has never been its primary. A list of hosts that an
// application got earlier lacks such an instance.
func (i *Instance) IsNewcomer(l *Leadership) bool {
	hasLed := func(r TimelineRecord) bool { return r.Primary == i.Incarnation && r.State == TimelineSteady }
	return !i.Added.IsZero() && !slices.ContainsFunc(l.History, hasLed)
}

// Seniority ranks i among the instances of its cluster, from 1 up, by how many of the applications' lists of hosts are
// likely to have it. All that are no newcomers share the highest rank.
func (i *Instance) Seniority(l *Leadership, instances []Instance) int {
	if !i.IsNewcomer(l) {
		return len(instances) + 1
	}

	rank := 1
	for n := range instances {
		if instances[n].Added.After(i.Added) {
			rank++
		}
	}
	return rank
}
