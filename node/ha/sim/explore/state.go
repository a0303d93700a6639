package explore

import "github.com/pgctl/pgctl/node/ha/sim/mutation"

// Bounds of the model. A state is a fixed-size value without pointers, so it is cheap to copy, compare and
// hash.
const (
	maxNodes     = 4
	maxWAL       = 8 // records
	maxEpochs    = 8 // exclusive
	maxTimelines = 6
	maxAcked     = 4  // acknowledged commits
	maxConns     = 16 // maxNodes squared
)

// incarnation identifies a data directory. Node i starts with i+1 and gets i+1+Nodes when reinitialized. Zero
// means none.
type incarnation uint8

// incarnations is a bit set of incarnations.
type incarnations uint8

func (l incarnation) set() incarnations { return 1 << (l - 1) }

func (s incarnations) has(l incarnation) bool { return l != 0 && s&l.set() != 0 }

func (s incarnations) count() uint8 {
	n := uint8(0)
	for ; s != 0; s &= s - 1 {
		n++
	}
	return n
}

// rule is a compact model.SyncRule.
type rule struct {
	primary  incarnation
	standbys incarnations
	lost     incarnations
	acks     uint8
	version  uint8
}

// names encodes synchronous_standby_names: the epoch (4 bits), the required acknowledgements (4 bits) and the
// members (8 bits).
type names uint16

// Special values of names.
const (
	namesEmpty names = 0      // commits do not wait
	namesBlock names = 0xffff // commits wait for a standby that does not exist
)

func namesOf(epoch, acks uint8, members incarnations) names {
	return names(epoch)<<12 | names(acks)<<8 | names(members)
}

func (n names) epoch() uint8          { return uint8(n >> 12) }
func (n names) acks() uint8           { return uint8(n>>8) & 15 }
func (n names) members() incarnations { return incarnations(n) }

// counts reports whether l is synchronous when connected with the application_name of epoch.
func (n names) counts(l incarnation, epoch uint8) bool {
	return n != namesEmpty && n != namesBlock && epochMatches(epoch, n.epoch()) && n.members().has(l)
}

// epochMatches reports whether the epoch in an application_name is the expected one.
func epochMatches(has, epoch uint8) bool { return has == epoch || mutation.NameWithoutEpoch.On() }

// Values of node.role.
const (
	down uint8 = iota
	standby
	primary
)

// Values of node.op: the stages of a confirmation (steps 2 to 4 of a rule change).
const (
	idle    uint8 = iota
	begun         // the rule has been read; nothing is written yet
	waiting       // namesBlock is written; commits must be seen waiting next
	written       // new sessions see the rule's names
	probed        // the probe is flushed and awaits acknowledgements
)

// node is a host with one instance.
type node struct {
	names    names // as configured, and as new sessions see it
	opNames  names
	oldNames names // mutation only: the previous value
	wal      [maxWAL]record

	incarnation incarnation
	end         uint8 // end of the WAL
	flushed     uint8 // end of the WAL that survives a power loss
	role        uint8
	hasData     bool // the data directory exists
	needsClone  bool // this incarnation has not had a data directory yet
	primaryDir  bool // the data directory has no standby.signal

	// The agent's durable state; see ha.Local.
	promise      uint8 // no WAL is acknowledged to primaries of older epochs
	maxTimeline  uint8 // highest timeline the instance was directed to
	pendingEpoch uint8 // the timeline allocated in this epoch is also accepted
	ruleEpoch    uint8 // epoch of the last rule written
	ruleVersion  uint8
	promoted     uint8 // epoch of the last promotion
	promotedAt   uint8 // end of the promotion record
	rewindEpoch  uint8 // epoch of the source of an unfinished rewind
	apparentEnd  uint8 // timeline<<4 | position that a half-rewound directory reports

	seenEpoch uint8 // latest epoch the agent has acted on; its view never goes back

	// PostgreSQL's state.
	upNode           uint8 // index of the configured upstream plus 1, or 0
	upEpoch          uint8 // epoch in application_name
	waits            bool  // commits wait for standbys; set by the checkpointer
	open             bool  // clients can connect
	upSincePromotion bool  // not restarted since its promotion
	abandoned        uint8 // commits up to here have no waiting session
	release          uint8 // commits up to here were acknowledged

	// The agent's volatile state.
	op             uint8 // stage of the confirmation in progress
	opEpoch        uint8
	opVersion      uint8
	opJoint        incarnations
	opProbe        uint8
	confirmEpoch   uint8
	confirmVersion uint8
	replaying      bool  // mutation only: restarted and not yet at the end of its WAL
	restored       uint8 // mutation only: the upstream that a restart restores
	restoredEpoch  uint8
}

// conn is a replication connection as seen by the upstream. The zero value means that there is no WAL sender.
type conn struct {
	names         names // the WAL sender's own copy
	incarnation   incarnation
	epoch         uint8 // epoch in application_name
	reported      uint8 // last flush position sent by the receiver
	flushed       uint8 // last flush position read by the sender
	duplicate     uint8 // mutation only: position of a second connection of this standby
	receives      bool  // the receiver is still connected
	replied       bool  // the sender has read a reply
	diverged      bool  // the receiver's WAL has diverged, so nothing is streamed
	predatesProbe bool  // the sender may use names older than the probe
	ackedProbe    bool  // the receiver has acknowledged the probe
}

// timelineRecord is a compact model.TimelineRecord. Unused entries have number 0.
type timelineRecord struct {
	number      uint8
	epoch       uint8
	primary     incarnation
	parent      uint8
	switchPoint uint8
	state       uint8
}

// Values of timelineRecord.state.
const (
	timelineAllocated uint8 = iota
	timelineSteady
	timelineFailed
)

// Values of store.phase.
const (
	steady uint8 = iota
	recruiting
	promoting
)

// plan is a compact model.Switchover: a switchover or manual failover in progress.
type plan struct {
	from, to incarnation
	active   bool
	stopped  bool
	released bool
	lossy    bool
}

// store is a compact model.Leadership.
type store struct {
	rule, next, joint rule
	timelines         [maxTimelines]timelineRecord
	plan              plan
	epoch             uint8
	phase             uint8
	primary           incarnation
	steadyEpoch       uint8
	pending           bool // next and joint are set
	late              bool // mutation only: the timeline record is completed in a later step
}

// acked identifies a commit that a client saw succeed.
type acked struct {
	record record
	at     uint8
}

// state is a global state of the model.
type state struct {
	nodes [maxNodes]node
	conns [maxConns]conn // indexed by up*maxNodes+down
	store store

	// History variables, which the real system does not store.
	acked     [maxAcked]acked
	ackedBy   [maxEpochs]incarnation // the instance that acknowledged commits in each epoch
	primaries [maxEpochs]incarnation // the holder of the leader lock in each epoch
	wasSteady [maxEpochs]bool        // whether the epoch reached the steady phase

	targets [maxEpochs]incarnation // the target of the switchover that began each epoch

	promised   incarnations // instances whose promise for this epoch has been reported
	used       [numBudgets]uint8
	shutdownAt uint8 // final WAL position of the old primary in this epoch's switchover
	violation  violationKind
}

// Indexes into state.used, one for each budget in Config.
const (
	writes uint8 = iota
	crashes
	diskLosses
	disconnects
	externalPromotions
	ruleChanges
	requests
	lossyFailovers
	catchUps
	numBudgets
)

func (s *state) conn(up, down int) *conn { return &s.conns[up*maxNodes+down] }

// nodeOf returns the node whose current incarnation is l, or -1.
func (s *state) nodeOf(l incarnation) int {
	for i := range s.nodes {
		if l != 0 && s.nodes[i].incarnation == l {
			return i
		}
	}
	return -1
}

// receiver returns the upstream that the WAL receiver of node n is connected to, or -1.
func (s *state) receiver(n int) int {
	for up := range maxNodes {
		if s.conn(up, n).receives {
			return up
		}
	}
	return -1
}

// activeRule returns the rule that the primary must apply.
func (s *store) activeRule() rule {
	if s.pending {
		return s.next
	}
	return s.rule
}

// electionRule returns the rule that an election quorum must satisfy.
func (s *store) electionRule() rule {
	if s.pending {
		return s.joint
	}
	return s.rule
}

// timeline returns the record of a timeline, or nil.
func (s *store) timeline(number uint8) *timelineRecord {
	for i := range s.timelines {
		if number != 0 && s.timelines[i].number == number {
			return &s.timelines[i]
		}
	}
	return nil
}

// lastTimeline returns the most recently allocated record.
func (s *store) lastTimeline() *timelineRecord {
	at := 0
	for i := range s.timelines {
		if s.timelines[i].number != 0 {
			at = i
		}
	}
	return &s.timelines[at]
}

// chosen reports whether a candidate has been chosen since the last steady epoch.
func (s *store) chosen() bool {
	for i := range s.timelines {
		if s.timelines[i].number != 0 && s.timelines[i].epoch > s.steadyEpoch {
			return true
		}
	}
	return false
}
