package model

import (
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
)

// Incarnation is one life of one data directory: 8 characters (a–z, 0–9), drawn when the directory is made.
// Rules, pledges and orders name lives, so that a re-created instance never passes for its former self.
type Incarnation string

var incarnationPattern = regexp.MustCompile(`^[a-z0-9]{8}$`)

// Valid says whether it has the form of a life.
func (l Incarnation) Valid() bool { return incarnationPattern.MatchString(string(l)) }

// MemberName is the application_name under which a standby streams. It carries the epoch because the
// name is a statement: histories were compared with that epoch's leader.
func (l Incarnation) MemberName(e Epoch) string {
	if planted.NameWithoutEpoch.On() {
		e = 0
	}
	return "pgctl." + string(l) + "@" + strconv.FormatUint(uint64(e), 10)
}

// Slot is the name of the life's physical replication slot on every other instance.
func (l Incarnation) Slot() string { return "pgctl_" + string(l) }

var memberPattern = regexp.MustCompile(`^pgctl\.([a-z0-9]{8})@([0-9]{1,19})$`)

// ParseMemberName is the reverse of MemberName; false for names that are not ours.
func ParseMemberName(name string) (Incarnation, Epoch, bool) {
	m := memberPattern.FindStringSubmatch(name)
	if m == nil {
		return "", 0, false
	}
	e, err := strconv.ParseUint(m[2], 10, 64)
	return Incarnation(m[1]), Epoch(e), err == nil
}

// Epoch is one attempt at leadership. It grows by one and is committed before anybody acts on it.
type Epoch uint64

// Mode is what protects a cluster.
type Mode string

// The modes.
const (
	Quorum Mode = "quorum" // the commit rule: nobody acknowledges what a later leader could lack
	Lease  Mode = "lease"  // time: commits wait for nobody, the leader must renew
)

// Phase of a leadership.
type Phase string

// The phases, as in docs/failover.md.
const (
	Bootstrapping Phase = "bootstrapping" // the first leader's directory is being made
	Steady        Phase = "steady"        // the leader may acknowledge commits
	Recruiting    Phase = "recruiting"    // standbys pledge, so that the old leader cannot commit any more
	Promoting     Phase = "promoting"     // the chosen one is promoted, closed
	Unknown       Phase = "unknown"       // the store may be behind (recovery, restore): nothing automatic
)

// SyncRule is what a commit waits for: Acks of Standbys. Lost are lives that may have acknowledged under
// it and exist no more. Acks ≤ |Standbys| + |Lost|; as asked for, Acks ≤ |Standbys|, and 0 only
// without standbys.
type SyncRule struct {
	Primary  Incarnation   `json:"primary"`
	Standbys []Incarnation `json:"standbys,omitempty"` // sorted
	Acks     int           `json:"acks"`
	Lost     []Incarnation `json:"lost,omitempty"` // sorted
	Version  uint64        `json:"version"`        // grows with every request and every loss
}

// HasStandby says whether life is among the standbys.
func (r SyncRule) HasStandby(incarnation Incarnation) bool {
	return slices.Contains(r.Standbys, incarnation)
}

// Switchover is a switchover under way. Within is counted anew by every new Raft leader.
type Switchover struct {
	From      Incarnation   `json:"from"`
	To        Incarnation   `json:"to,omitempty"`       // none: whoever is best
	Timeout   time.Duration `json:"timeout"`            // 0 for a failover by hand: From is not waited for
	StoppedAt Position      `json:"stoppedAt"`          // the end of From's log, once it has reported it
	Prepared  bool          `json:"prepared,omitempty"` // From is to stop: To is ready to take over
	Released  bool          `json:"released,omitempty"` // To cannot simply take over: the members pledge, as in any election
	Lossy     bool          `json:"lossy,omitempty"`    // an operator accepted the loss of acknowledged commits
}

// CatchUp has a recruit stream what it lacks from another one, which has it and may not lead.
type CatchUp struct {
	Incarnation Incarnation `json:"incarnation"`
	From        Incarnation `json:"from"`
	Abandoned   bool        `json:"abandoned,omitempty"` // nothing came of it: the recruit pledges again
}

// TimelineState is what became of a timeline number.
type TimelineState string

// The states of a timeline number.
const (
	TimelineAllocated TimelineState = "given"   // ordered; nothing on it was acknowledged
	TimelineSteady    TimelineState = "steady"  // its leader became steady
	TimelineFailed    TimelineState = "failed"  // its promotion did not become steady
	TimelineForeign   TimelineState = "foreign" // somebody promoted by hand
)

// TimelineRecord is one entry of a cluster's history: written when the number is given out, completed
// when its leader is steady.
type TimelineRecord struct {
	Timeline  Timeline          `json:"timeline"`
	Epoch     Epoch             `json:"epoch"`
	Primary   Incarnation       `json:"primary"`
	Parent    Timeline          `json:"parent,omitempty"`
	Switch    LSN               `json:"switch,omitempty"` // where it left its parent; 0 until steady
	State     TimelineState     `json:"state"`
	Reason    string            `json:"reason"`
	At        time.Time         `json:"at"`        // when the number was given out
	Durations FailoverDurations `json:"durations"` // until its leader served
}

// ReasonDataLossAccepted begins TimelineRecord.Why where an operator had somebody lead although others may have acknowledged more: what those
// have is kept as it is.
const ReasonDataLossAccepted = "an operator accepted a loss"

// FailoverDurations says where the time of a change of leadership went, as the observer counts it: all zero while it is
// under way, Opened when the leader served.
type FailoverDurations struct {
	Detection time.Duration `json:"detection,omitempty"` // from the last sign of the old leader to the election
	Election  time.Duration `json:"election,omitempty"`  // until one was chosen
	Promotion time.Duration `json:"promotion,omitempty"` // until it was proven to have followers
	Opening   time.Duration `json:"opening,omitempty"`   // until it let clients in
}

// Total is all of it.
func (t FailoverDurations) Total() time.Duration {
	return t.Detection + t.Election + t.Promotion + t.Opening
}

// Leadership is the replicated state of one cluster's leadership. Everybody's orders are a pure
// function of it and of what they are themselves.
type Leadership struct {
	Cluster       string           `json:"cluster"`
	Mode          Mode             `json:"mode"`
	NextMode      Mode             `json:"nextMode,omitempty"`    // a change under way: a leader that is to lead by a lease gets one first
	ReadFencing   bool             `json:"readFencing,omitempty"` // reads are tied to a lease, whatever the mode
	Paused        bool             `json:"paused,omitempty"`      // no automatic change of leadership
	Epoch         Epoch            `json:"epoch"`
	Phase         Phase            `json:"phase"`
	Primary       Incarnation      `json:"primary,omitempty"`     // who may lead in this epoch; none while recruiting
	SteadyEpoch   Epoch            `json:"steadyEpoch,omitempty"` // the epoch that Rule is of: the last steady one
	Serving       bool             `json:"serving,omitempty"`     // clients were let in once; a new cluster first gathers its members
	Rule          SyncRule         `json:"rule"`
	NextRule      *SyncRule        `json:"nextRule,omitempty"` // a change under way
	Joint         *SyncRule        `json:"joint,omitempty"`    // of Rule and every NextRule since Rule was confirmed
	Switchover    *Switchover      `json:"switchover,omitempty"`
	CatchUp       *CatchUp         `json:"catchUp,omitempty"` // only while recruiting
	Scheduled     *ScheduledTask   `json:"scheduled,omitempty"`
	DetectionTime time.Duration    `json:"detectionTime,omitempty"` // how long the last leader's failure took to be noticed
	History       []TimelineRecord `json:"history,omitempty"`       // oldest first
	SystemID      string           `json:"systemID,omitempty"`
	Revision      uint64           `json:"revision"` // the store index of the last change
}

// EffectiveRule is the rule that the leader's names follow: the one asked for last.
func (l *Leadership) EffectiveRule() SyncRule {
	if l.NextRule != nil {
		return *l.NextRule
	}
	return l.Rule
}

// RequiresLease says whether a leader may let clients in only while it holds a lease.
func (l *Leadership) RequiresLease() bool { return l.Mode == Lease || l.ReadFencing }

// UsesLease says whether a leader is to hold a lease: also before a cluster changes to lease mode.
func (l *Leadership) UsesLease() bool { return l.RequiresLease() || l.NextMode == Lease }

// Record finds a timeline in the history.
func (l *Leadership) Record(t Timeline) (TimelineRecord, bool) {
	for _, r := range l.History {
		if r.Timeline == t {
			return r, true
		}
	}
	return TimelineRecord{}, false
}

// Chosen returns the life that was chosen to lead since the last steady epoch, if any: from then on
// the rule's old leader may not simply resume.
func (l *Leadership) Chosen() (Incarnation, bool) {
	for _, r := range slices.Backward(l.History) {
		if r.Epoch > l.SteadyEpoch && r.State != TimelineForeign && !planted.ResumedAfterChoice.On() {
			return r.Primary, true
		}
	}
	return "", false
}
