package explore

import "github.com/pgctl/pgctl/internal/planted"

// The bounds of any world. Everything in a state is a small number, so that it is copied, compared and
// hashed as it lies in memory.
const (
	maxNodes     = 4
	maxWAL       = 8  // records
	maxEpochs    = 8  // above the highest
	maxTimelines = 6  // timelines
	maxAcked     = 4  // commits that clients saw
	maxConns     = 16 // from every node to every node
)

// incarnation is one life of one data directory: the first ones are 1, 2, …, one for each node; the next
// generation follows. 0 is none.
type incarnation uint8

// incarnations is a set of them.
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

// rule is a model.Rule.
type rule struct {
	primary  incarnation
	standbys incarnations
	lost     incarnations
	acks     uint8
	version  uint8
}

// names is a value of synchronous_standby_names: so many of the lives under an epoch's names.
type names uint16

// The names that mean something else.
const (
	namesEmpty names = 0      // commits wait for nobody
	namesBlock names = 0xffff // commits wait for one who does not exist
)

func namesOf(epoch, acks uint8, members incarnations) names {
	return names(epoch)<<12 | names(acks)<<8 | names(members)
}

func (n names) epoch() uint8          { return uint8(n >> 12) }
func (n names) acks() uint8           { return uint8(n>>8) & 15 }
func (n names) members() incarnations { return incarnations(n) }

// counts says whether answers under an epoch's name of a life count.
func (n names) counts(l incarnation, epoch uint8) bool {
	return n != namesEmpty && n != namesBlock && epochMatches(epoch, n.epoch()) && n.members().has(l)
}

// epochMatches says whether a member's name is one of an epoch.
func epochMatches(has, epoch uint8) bool { return has == epoch || planted.NameWithoutEpoch.On() }

// The states of a server.
const (
	down uint8 = iota
	standby
	primary
)

// The stages of a confirmation (steps 2 to 4 of a rule change).
const (
	idle    uint8 = iota
	begun         // what is to be confirmed is known, nothing is written
	waiting       // names that nobody fulfils are written: commits have to be seen waiting first
	written       // new sessions show the names
	probed        // a record was flushed that members have to answer
)

// node is a host with one instance.
type node struct {
	names    names // in the server's files, and as new sessions show them
	opNames  names
	oldNames names // planted: what was written before, or not fsynced
	wal      [maxWAL]record

	incarnation incarnation
	end         uint8 // of the log
	flushed     uint8 // of that, what survives a power loss
	role        uint8
	hasData     bool // there is a directory
	needsClone  bool // there has not been one of this life yet
	primaryDir  bool // of the directory: it has no standby.signal

	// what the agent keeps of the life, durably
	promise      uint8 // nothing is acknowledged to leaders of older epochs
	maxTimeline  uint8 // the highest timeline that it was ordered to be on
	pendingEpoch uint8 // the number given out in this epoch may come, too: whom it follows was yet to be promoted
	ruleEpoch    uint8 // the rule written last
	ruleVersion  uint8
	promoted     uint8 // the epoch of its last promotion
	promotedAt   uint8 // the end of its first record
	rewindEpoch  uint8 // the epoch of the source of a rewind that has not ended
	apparentEnd  uint8 // the end that a half-rewound log seems to have

	seenEpoch uint8 // the epoch that its agent has acted on: from then on it knows of no older one

	// the server
	upNode           uint8 // from which node it streams, plus 1, as configured
	upEpoch          uint8 // under which epoch's name
	waits            bool  // the checkpointer's flag: commits wait
	open             bool  // clients are let in
	upSincePromotion bool  // it has run since it was promoted
	abandoned        uint8 // up to here nobody waits for commits any more: their sessions are gone
	release          uint8 // up to here commits were acknowledged

	// the agent's memory
	op             uint8 // stage of the confirmation under way
	opEpoch        uint8
	opVersion      uint8
	opJoint        incarnations
	opProbe        uint8
	confirmEpoch   uint8
	confirmVersion uint8
	replaying      bool  // planted: it restarted and has not read to the end of its log
	restored       uint8 // planted: the upstream that a restart brings back
	restoredEpoch  uint8
}

// conn is a replication connection as its upstream has it.
type conn struct {
	names         names // the WAL sender's own copy
	incarnation   incarnation
	epoch         uint8 // of its name, 0 with life 0: there is no sender
	reported      uint8 // the receiver's last word
	flushed       uint8 // what the sender knows of it
	duplicate     uint8 // planted: a second connection of the same member
	receives      bool  // the receiver is there
	replied       bool  // the sender has heard it
	diverged      bool  // the receiver's log left the sender's: nothing will be appended
	predatesProbe bool  // it may go by names older than the probe's
	ackedProbe    bool  // it answered the probe
}

// timelineRecord is a model.TimelineRecord. Its number is its place, plus 1, in state.lines.
type timelineRecord struct {
	number      uint8
	epoch       uint8
	primary     incarnation
	parent      uint8
	switchPoint uint8
	state       uint8
}

// What became of a timeline.
const (
	timelineAllocated uint8 = iota
	timelineSteady
	timelineFailed
)

// The phases that occur.
const (
	steady uint8 = iota
	recruiting
	promoting
)

// plan is a switchover under way.
type plan struct {
	from, to incarnation
	active   bool
	stopped  bool
	released bool
	lossy    bool
}

// store is a model.Leadership.
type store struct {
	rule, next, joint rule
	timelines         [maxTimelines]timelineRecord
	plan              plan
	epoch             uint8
	phase             uint8
	primary           incarnation
	steadyEpoch       uint8
	pending           bool // there is a next rule
	late              bool // planted: the history is completed later
}

// acked is a commit that a client saw succeed. No record stands twice in one world.
type acked struct {
	record record
	at     uint8
}

// state is everything at one moment.
type state struct {
	nodes [maxNodes]node
	conns [maxConns]conn // from up*maxNodes+down
	store store

	// what only the oracle knows
	acked     [maxAcked]acked
	ackedBy   [maxEpochs]incarnation // who acknowledged in an epoch
	primaries [maxEpochs]incarnation // whom the store ever let lead
	wasSteady [maxEpochs]bool        // and whether it was steady

	targets [maxEpochs]incarnation // who was to take over in an epoch that began with a switchover

	promised   incarnations // whose pledge of this epoch was heard
	used       [numBudgets]uint8
	shutdownAt uint8 // where the old leader of a switchover ended when it was stopped in this epoch
	violation  violationKind
}

// The things that happen only so often in a world.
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

// nodeOf finds the node that has a life now, or -1.
func (s *state) nodeOf(l incarnation) int {
	for i := range s.nodes {
		if l != 0 && s.nodes[i].incarnation == l {
			return i
		}
	}
	return -1
}

// receiver is the upstream that a node's WAL receiver is connected to, or -1.
func (s *state) receiver(n int) int {
	for up := range maxNodes {
		if s.conn(up, n).receives {
			return up
		}
	}
	return -1
}

// activeRule is the rule that the leader's names follow.
func (s *store) activeRule() rule {
	if s.pending {
		return s.next
	}
	return s.rule
}

// electionRule is the rule that a recruitment has to satisfy.
func (s *store) electionRule() rule {
	if s.pending {
		return s.joint
	}
	return s.rule
}

// timeline finds the entry of a timeline.
func (s *store) timeline(number uint8) *timelineRecord {
	for i := range s.timelines {
		if number != 0 && s.timelines[i].number == number {
			return &s.timelines[i]
		}
	}
	return nil
}

// lastTimeline is the entry that was made last.
func (s *store) lastTimeline() *timelineRecord {
	at := 0
	for i := range s.timelines {
		if s.timelines[i].number != 0 {
			at = i
		}
	}
	return &s.timelines[at]
}

// chosen says whether somebody was chosen since the last steady epoch.
func (s *store) chosen() bool {
	for i := range s.timelines {
		if s.timelines[i].number != 0 && s.timelines[i].epoch > s.steadyEpoch {
			return true
		}
	}
	return false
}
