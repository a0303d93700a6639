// Package ha decides about leadership. Decide, on the Raft leader, turns a View of one cluster into
// the leadership to commit next; Check holds that against the invariants before it is committed; Act,
// on every host, turns an InstanceView into the steps its agent takes. All three are pure: no clock,
// no goroutine, no I/O. The protocol is docs/failover.md.
package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// View is everything on which Decide decides about one cluster. It is plain JSON, so that any View of
// production can be replayed as a test.
type View struct {
	Declared          Declared         `json:"declared"`
	Leadership        model.Leadership `json:"leadership"`
	Members           []Member         `json:"members"` // the assigned instances, by name
	Request           *Request         `json:"request,omitempty"`
	PhaseAge          time.Duration    `json:"phaseAge"`           // for how long this observer has seen this epoch and phase
	Crashes           int              `json:"crashes"`            // of the cluster's leaders within CrashWindow, this one included
	CommitWaitWarned  bool             `json:"waitTold,omitempty"` // that commits wait was said, and they still do
	CommitsBlockedFor time.Duration    `json:"unheeded,omitempty"` // for how long members have seen a silent leader at work whose commits cannot return
	CutOffFor         time.Duration    `json:"cutOff,omitempty"`   // for how long a leader that is heard has said that nobody reaches it, while others could lead
	LeaseAge          time.Duration    `json:"leaseAge"`           // since the last renewal was granted, or this observer's election
}

// Declared is what the declaration says about leadership.
type Declared struct {
	Acks        int        `json:"acks"`                  // standbys that a commit should wait for
	Strict      bool       `json:"strict,omitempty"`      // never lower that number
	Across      bool       `json:"across,omitempty"`      // standbys in other data centers than the leader's, half of them, rounded up
	Mode        model.Mode `json:"mode,omitempty"`        // "": the one that it has
	ReadFencing bool       `json:"readFencing,omitempty"` // a leader serves only while it holds a lease
	Instances   int        `json:"instances"`             // 0: the cluster is stopped
	MaximumLag  int64      `json:"maximumLag,omitempty"`  // bytes; lease clusters only
}

// Request is what an operator asked for; the observer forgets it when it was answered.
type Request struct {
	To       model.Incarnation    `json:"to,omitempty"` // none: whoever is best
	Failover bool                 `json:"failover,omitempty"`
	Lossy    bool                 `json:"lossy,omitempty"`    // acknowledged commits may be lost
	OldDead  bool                 `json:"oldDead,omitempty"`  // of a lossy one: people know that the old leader runs no more
	Pause    *bool                `json:"pause,omitempty"`    // no automatic change of leadership from now on, or again
	Why      string               `json:"why,omitempty"`      // of a switchover that no operator ordered
	Schedule *model.ScheduledTask `json:"schedule,omitempty"` // to be submitted later; a zero one takes back what is scheduled
}

// An order is what a Request may carry besides a change of leadership: it only changes the state.
func (r *Request) isMaintenance() bool { return r.Pause != nil || r.Schedule != nil }

// Member is one assigned instance as the observer knows it. Ages count only the observer's punctual
// time: its own pauses are nobody's silence.
type Member struct {
	Instance         string            `json:"instance"`
	Host             string            `json:"host"`
	DataCenter       string            `json:"dataCenter,omitempty"`
	Incarnation      model.Incarnation `json:"life"`
	Leaving          bool              `json:"leaving,omitempty"`   // to be removed: not to be in any rule
	Misplaced        bool              `json:"misplaced,omitempty"` // the declaration does not name its data center any more
	Tags             model.Tags        `json:"tags,omitzero"`       // what its declaration says of it
	Report           Report            `json:"report"`              // the last one; empty when never heard
	Age              time.Duration     `json:"age"`                 // since the last heartbeat
	Detect           time.Duration     `json:"detect,omitempty"`    // silence that means failure; 0: DetectLeast
	StreamingFor     time.Duration     `json:"streaming,omitempty"` // for how long it has streamed well in this epoch
	StalledFor       time.Duration     `json:"stalled,omitempty"`   // for how long its flush position stood still while owed WAL
	Idle             time.Duration     `json:"idle,omitempty"`      // since its Report.Progress last moved
	Removals         int               `json:"removals,omitempty"`  // from the rule within RemovalWindow
	ImpairmentWarned bool              `json:"told,omitempty"`      // that it would lose ties was said, and it still would
	HighWater        model.Position    `json:"had,omitzero"`        // what it said that it had replayed, while it followed the last steady leader; of that one, the most of them
}

// State is what an instance's server is doing.
type State string

// The states.
const (
	Absent   State = "absent"   // no data directory of this life
	Making   State = "making"   // initdb, copy or rewind under way
	Down     State = "down"     // not running
	Starting State = "starting" // recovering, not yet answering
	Running  State = "running"
)

// Report is what an agent says of its instance in each heartbeat.
type Report struct {
	Instance        string               `json:"instance"`
	Incarnation     model.Incarnation    `json:"life,omitempty"`
	SystemID        string               `json:"systemID,omitempty"`
	State           State                `json:"state"`
	Detail          string               `json:"detail,omitempty"`   // for people: what it does, or why it cannot
	Failed          string               `json:"failed,omitempty"`   // why this instance cannot lead now: postmaster gone, disk full, …
	Unasked         bool                 `json:"unasked,omitempty"`  // it takes no sessions before it has more log: nobody can stream from it
	DiskFull        bool                 `json:"diskFull,omitempty"` // of its data: nothing can be written
	Mute            bool                 `json:"mute,omitempty"`     // it took sessions, and does not answer
	Frozen          bool                 `json:"frozen,omitempty"`   // its postmaster was stopped by a signal
	StoreAge        time.Duration        `json:"storeAge,omitempty"` // how long ago its host knew the state of the store to be current
	IncarnationLost string               `json:"lifeLost,omitempty"` // why this directory cannot go on: a copy is needed
	Primary         bool                 `json:"primary,omitempty"`
	Open            bool                 `json:"open,omitempty"` // clients are let in
	Busy            bool                 `json:"busy,omitempty"` // of a leader: it is written to, and its host speaks every Tick
	Epoch           model.Epoch          `json:"epoch"`          // that the agent acted on
	End             model.Position       `json:"end"`            // written and flushed, or received and flushed
	Replayed        model.LSN            `json:"replayed"`
	Parent          model.TimelineSwitch `json:"parent"`              // of its timeline, from its own history file
	Upstream        string               `json:"upstream,omitempty"`  // the name under which it streams; "" when it does not
	PrimaryEnd      model.LSN            `json:"leaderEnd,omitempty"` // the leader's end of log as it last heard of it
	ProofAge        time.Duration        `json:"proofAge"`            // since its server last proved its health
	Progress        uint64               `json:"progress"`            // moves with whatever it is doing
	Version         string               `json:"version,omitempty"`   // of the server, "15.18"

	Paused         bool `json:"paused,omitempty"`         // of a standby: its replay
	SortsOtherwise bool `json:"sortsOtherwise,omitempty"` // its host has other versions of collations than its indexes were made with

	Promised  model.Epoch     `json:"promised,omitempty"` // the highest epoch that it durably pledged to or led
	Promise   *Promise        `json:"pledge,omitempty"`
	StoppedAt *Stopped        `json:"stoppedAt,omitempty"`
	Senders   []Sender        `json:"senders,omitempty"` // of a leader: who streams from it
	Promoted  *Promotion      `json:"promoted,omitempty"`
	Confirmed *Confirmation   `json:"confirmed,omitempty"`
	Ahead     *model.SyncRule `json:"ahead,omitempty"` // of a leader in epoch Promised: its own rule, which a restored store does not know
	Probe     *Probe          `json:"probe,omitempty"`
	Waiting   time.Duration   `json:"waiting,omitempty"`        // of a leader: age of the oldest commit that waits
	Unacked   time.Duration   `json:"unacked,omitempty"`        // of a leader: since its members last answered so that commits could return
	CutOff    bool            `json:"cutOff,omitempty"`         // of a leader: neither members nor servers have reached its host for a while
	Pending   []string        `json:"pendingRestart,omitempty"` // settings that wait for a restart
	InPlace   bool            `json:"inPlace,omitempty"`        // what is pending only a restart in place brings about, also of a leader
	Restarted uint64          `json:"restarted,omitempty"`      // the last ordered restart that was carried out
	Applied   uint64          `json:"applied,omitempty"`        // revision of the declaration that its server has taken over
	Refuses   bool            `json:"refuses,omitempty"`        // its server does not take the present one, and goes on with one before it

	Archived   model.LSN `json:"archived,omitempty"`   // of a leader: everything before it is in the archive
	Unarchived string    `json:"unarchived,omitempty"` // of a leader: why its log is not archived, or not in time

	HoldsVacuum string `json:"holdsVacuum,omitempty"` // of a leader: the slot that keeps VACUUM from removing old rows

	Leased    bool              `json:"leased,omitempty"`    // its lease holds
	Guarded   bool              `json:"guarded,omitempty"`   // a guard is wanted
	Armed     bool              `json:"armed,omitempty"`     // a guard that answers would stop it at the end of its lease
	Unguarded string            `json:"unguarded,omitempty"` // of a leader by lease: why nobody would
	Listed    model.Incarnation `json:"listed,omitempty"`    // the leader that said it would ask this member before it goes on by itself
	Vouched   time.Duration     `json:"vouched,omitempty"`   // since it last let a leader go on, or its agent started
}

// Promise says that nothing will be acknowledged to a leader of an older epoch.
type Promise struct {
	Epoch    model.Epoch    `json:"epoch"`
	Position model.Position `json:"position"`          // the end of its log, from the data alone
	Foreign  bool           `json:"foreign,omitempty"` // its timeline was never given out to it
}

// Stopped says where a leader that was asked to stop ended.
type Stopped struct {
	Epoch model.Epoch    `json:"epoch"`
	At    model.Position `json:"at"`
}

// Sender is one member that streams from a leader, as the leader sees it.
type Sender struct {
	Incarnation model.Incarnation `json:"life"`
	Epoch       model.Epoch       `json:"epoch"`
	Streaming   bool              `json:"streaming"` // caught up, not a backup
	Flushed     model.LSN         `json:"flushed"`
	Replied     int64             `json:"-"` // when it answered last, by its own clock
}

// Promotion says that the ordered promotion is done.
type Promotion struct {
	Epoch    model.Epoch    `json:"epoch"`
	Timeline model.Timeline `json:"timeline"`
	Record   model.LSN      `json:"record"` // the end of its first record on the new timeline
}

// Confirmation says that steps 2 to 4 of a rule change are done.
type Confirmation struct {
	Epoch   model.Epoch `json:"epoch"`
	Version uint64      `json:"version"`
}

// Probe is what a member found out about the leader by itself.
type Probe struct {
	Primary  model.Incarnation `json:"leader"`
	Epoch    model.Epoch       `json:"epoch"`
	Progress bool              `json:"progress"` // a record was written there and arrived here, and it is open
	Answered bool              `json:"answered"` // any answer of a living server
	Refused  bool              `json:"refused"`  // its host answers, nothing listens
	Closed   bool              `json:"closed"`   // it answers, and lets no clients in
	Needs    int               `json:"needs"`    // acknowledgements that a commit there waits for
	Counts   bool              `json:"counts"`   // this member's is one of them
	Age      time.Duration     `json:"age"`
}

// promotionBlocker says why a member may not lead, whatever its log has, or "".
func (m *Member) promotionBlocker() string {
	switch {
	case m.Tags.NoFailover:
		return "its declaration says noFailover"
	case m.Tags.Delay > 0:
		return "it replays with a delay"
	case m.Report.DiskFull:
		return "its disk is full"
	}
	return ""
}

// syncBlocker says why no commit may wait for a member, or "".
func (m *Member) syncBlocker() string {
	switch {
	case m.Tags.NoSync:
		return "its declaration says noSync"
	case m.Tags.Delay > 0:
		return "it replays with a delay"
	case m.Tags.From != "":
		return "it follows " + m.Tags.From
	case m.Report.DiskFull:
		return "its disk is full"
	}
	return ""
}

const maxBacklog = 64 << 20

// backlog says that a member has too much left to replay to lead, or to be waited for, or "". The bytes are
// what a server replays in a few seconds at most.
func (m *Member) backlog() string {
	if m.Report.Paused {
		return "its replay is paused (pg_wal_replay_resume ends that)"
	}
	if m.Report.Replayed > 0 && m.Report.Replayed+maxBacklog < m.Report.End.LSN {
		return "it has more than 64 MB left to replay"
	}
	return ""
}

// inContact says whether the member's host is in contact.
func (m *Member) inContact() bool { return m.hasReport() && m.Age <= Fresh }

// hasReport says whether there is a report of the assigned life.
func (m *Member) hasReport() bool {
	return m.Report.Incarnation == m.Incarnation && m.Incarnation != ""
}

func (m *Member) detectionTimeout() time.Duration {
	return max(m.Detect, DetectLeast) - m.writingDiscount()
}

// writingDiscount is how much earlier than a Heartbeat after the last one the next word of its host is due.
func (m *Member) writingDiscount() time.Duration {
	if m.Report.Busy {
		return Heartbeat - Tick
	}
	return 0
}

// rolledBack says whether it pledges with less than it had: it may have acknowledged what it lacks.
func (m *Member) rolledBack() bool {
	p := m.Report.Promise
	return p != nil && p.Position.Known() && p.Position.Compare(m.HighWater) < 0
}

// crashed says whether its server is gone, as opposed to one that runs and may not lead.
func (m *Member) crashed() bool { return m.Report.Failed != "" && m.Report.State == Down }

// dead says whether a standby has been silent, or not running, for too long to be waited for.
func (m *Member) dead() bool {
	if !m.hasReport() { // a newly elected observer has to listen first
		return m.Idle > StandbyTimeout
	}
	return m.Age > StandbyTimeout || m.Report.IncarnationLost != "" || m.Report.State == Absent ||
		m.Report.State == Down && m.Idle > StandbyTimeout
}

// lost says whether a member's life cannot go on, or was counted as lost already: even if it streams, no
// rule may name it again.
func (v *View) lost(m *Member) bool {
	return m.Report.IncarnationLost != "" || m.Report.State == Absent || slices.Contains(Binding(&v.Leadership).Lost, m.Incarnation)
}

// usable says whether a life is assigned and, as far as is known, has its data.
func (v *View) usable(incarnation model.Incarnation) bool {
	m := v.member(incarnation)
	return m != nil && (!m.hasReport() || !v.lost(m))
}

// member finds a life among the assigned instances.
func (v *View) member(incarnation model.Incarnation) *Member {
	for i := range v.Members {
		if v.Members[i].Incarnation == incarnation && incarnation != "" {
			return &v.Members[i]
		}
	}
	return nil
}

// nameOf is how people know a life.
func (v *View) nameOf(incarnation model.Incarnation) string {
	if m := v.member(incarnation); m != nil {
		return m.Instance
	}
	return "an instance that is gone (life " + string(incarnation) + ")"
}

// sender finds a member among those who stream from the leader in this epoch.
func (v *View) sender(primary *Member, incarnation model.Incarnation) (Sender, bool) {
	for _, s := range primary.Report.Senders {
		if s.Incarnation == incarnation && s.Epoch == v.Leadership.Epoch && s.Streaming {
			return s, true
		}
	}
	return Sender{}, false
}
