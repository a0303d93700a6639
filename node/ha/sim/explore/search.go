package explore

import (
	"fmt"
	"hash/maphash"
	"runtime"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Config is a small world: how many instances, what a commit waits for, and how often each thing happens at
// most. Everything else happens in any order, as often as it can.
type Config struct {
	Name               string
	Nodes              int // at most 4; the first leads, the others follow
	Acks               int // as declared
	SyncStandbys       int // standbys that are in the first rule; the others follow, too
	Strict             bool
	Coarse             bool // what nobody decides happens at once: deeper, but not every order
	TerminateSenders   bool // WAL senders that do not follow are terminated
	Epochs             uint8
	Writes             uint8
	Crashes            uint8
	DiskLosses         uint8
	Disconnects        uint8
	ExternalPromotions uint8
	RuleChanges        uint8
	Requests           uint8
	LossyFailovers     uint8
	CatchUps           uint8

	Liveness bool // a commit must be possible again from everywhere, where epochs and changes are left

	MaxStates int // where the search ends unfinished; 0 means a million
	MaxDepth  int // the same; 0 means none
}

// Result is what a search found.
type Result struct {
	Config    Config
	States    int
	Depth     int    // steps of the longest history that was searched
	Complete  bool   // every state that can be reached was looked at
	Bound     string // which bound was hit otherwise
	Violation string
	Trace     []string // the shortest that leads to it
	Elapsed   time.Duration
}

// String is one line.
func (r Result) String() string {
	how := "complete"
	if !r.Complete {
		how = "ended by the bound of " + r.Bound
	}
	what := "no violation"
	if r.Violation != "" {
		how, what = "ended", r.Violation
	}
	return fmt.Sprintf("%-34s %9d states, %2d steps deep, %s in %.1f s: %s", r.Config.Name, r.States, r.Depth, how, r.Elapsed.Seconds(), what)
}

// engine makes the successors of states. What it has asked of the code that ships it remembers.
type engine struct {
	Config
	seed         maphash.Seed
	permutations []permutation
	draining     bool
	unchecked    bool // a bug is sown: the checks that ship would only get in its way

	divergences map[divergenceKey]ha.Fit
	quorums     map[quorumKey]bool
	targets     map[ruleStepKey]rule
	ranks       map[rankKey]model.Position
	rejections  map[transitionKey]string

	out         []successor
	edges       []edge   // of a lively world
	goals       []uint32 // its states in which a commit is possible
	obligations []uint32 // and those from which that has to be reached
}

type successor struct {
	state state
	step  step
}

func newEngine(c Config, seed maphash.Seed) *engine {
	return &engine{
		Config: c, seed: seed, permutations: permutations(c.Nodes), unchecked: mutationEnabled(),
		divergences: map[divergenceKey]ha.Fit{}, quorums: map[quorumKey]bool{}, targets: map[ruleStepKey]rule{}, ranks: map[rankKey]model.Position{}, rejections: map[transitionKey]string{},
	}
}

// add takes a state that a step leads to.
func (e *engine) add(t *state, what step) {
	if e.Coarse && !e.draining {
		e.drainInternalSteps(t)
	}
	for i := range e.Nodes {
		t.resolvePendingEpoch(&t.nodes[i])
	}
	e.out = append(e.out, successor{*t, what})
}

// commit adds a change of the leadership, which the store's own checks must let pass.
func (e *engine) commit(s, t *state, what step) {
	if !e.unchecked && e.validateTransition(&s.store, &t.store) != "" {
		t.violation = rejectedTransition
	}
	e.add(t, what)
}

// successors are all states that one step leads to; they are valid until the next call.
func (e *engine) successors(s *state) []successor {
	e.out = e.out[:0]
	if !e.Coarse {
		e.internalSteps(s)
	}
	e.dataSteps(s)
	e.agentSteps(s)
	e.electionSteps(s)
	e.ruleSteps(s)
	e.faultSteps(s)
	return e.out
}

// initialState is the state in which a world begins.
func (e *engine) initialState() state {
	var s state
	c := &s.store
	c.epoch, c.steadyEpoch, c.primary, c.phase = 1, 1, 1, steady
	c.timelines[0] = timelineRecord{number: 1, epoch: 1, primary: 1, state: timelineSteady}
	c.rule = rule{primary: 1, version: 1}
	for i := range e.SyncStandbys {
		c.rule.standbys |= incarnation(i + 2).set()
	}
	c.rule.acks = uint8(min(e.Acks, e.SyncStandbys))
	s.primaries[1], s.wasSteady[1] = 1, true
	for i := range e.Nodes {
		n := &s.nodes[i]
		n.incarnation, n.hasData, n.maxTimeline, n.promise, n.names = incarnation(i+1), true, 1, 1, namesBlock
		n.append(newRecord(1, 1, false))
		n.role, n.waits, n.abandoned = standby, true, 1
		if i > 0 {
			n.upNode, n.upEpoch, n.open = 1, 1, true
			*s.conn(0, i) = conn{incarnation: n.incarnation, epoch: 1, reported: 1, flushed: 1, receives: true, replied: true}
		}
	}
	l := &s.nodes[0]
	l.role, l.primaryDir, l.open, l.names = primary, true, true, namesEmpty
	if c.rule.acks > 0 {
		l.names = namesOf(1, c.rule.acks, c.rule.standbys)
	}
	l.waits = l.names != namesEmpty
	l.ruleEpoch, l.ruleVersion, l.confirmEpoch, l.confirmVersion = 1, 1, 1, 1
	for i := 1; i < e.Nodes; i++ {
		s.conn(0, i).names = l.names
	}
	return s
}

// search is a breadth-first search under way.
type search struct {
	config   Config
	engines  []*engine
	seen     table
	frontier []state  // the states that were found last
	numbers  []uint32 // and theirs
	depth    int
}

// Search looks at every state that the world can reach, nearest first, until a violation or a bound.
func Search(c Config) Result {
	if c.MaxStates == 0 {
		c.MaxStates = 1_000_000
	}
	start := time.Now()
	s := &search{config: c}
	seed := maphash.MakeSeed()
	for range runtime.GOMAXPROCS(0) {
		s.engines = append(s.engines, newEngine(c, seed))
	}
	first := s.engines[0].initialState()
	s.frontier, s.numbers = []state{first}, []uint32{0}
	s.seen.add(s.engines[0].fingerprint(&first), 0, step{})
	r := s.run()
	r.Config, r.States, r.Depth, r.Elapsed = c, s.seen.len(), s.depth, time.Since(start)
	return r
}

// run goes on until a violation or a bound.
func (s *search) run() Result {
	for len(s.frontier) > 0 {
		var next []state
		var numbers []uint32
		for from := 0; from < len(s.frontier); from += batchSize {
			for _, found := range s.expand(from, min(from+batchSize, len(s.frontier))) {
				for i := range found {
					f := &found[i]
					number, added := s.seen.add(f.fingerprint, f.parent, f.step)
					if !added {
						continue
					}
					if reason := s.engines[0].checkInvariants(&f.state); reason != noViolation {
						s.depth++
						return Result{Violation: s.explain(reason), Trace: s.seen.trace(number)}
					}
					next, numbers = append(next, f.state), append(numbers, number)
				}
			}
			if s.seen.len() > s.config.MaxStates {
				s.depth++
				return Result{Bound: fmt.Sprintf("%d states", s.config.MaxStates)}
			}
		}
		if len(next) == 0 {
			break
		}
		s.frontier, s.numbers = next, numbers
		s.depth++
		if s.depth == s.config.MaxDepth {
			return Result{Bound: fmt.Sprintf("%d steps", s.depth)}
		}
	}
	if at, stuck := s.findStuckState(); stuck {
		return Result{Violation: livenessViolation, Trace: s.seen.trace(at)}
	}
	return Result{Complete: true}
}

// explain is a violation for people.
func (s *search) explain(reason violationKind) string {
	text := violationTexts[reason]
	if reason == rejectedTransition {
		for _, e := range s.engines {
			text += e.rejection()
		}
	}
	return text
}

// rejection is what the store said of a step that it did not let pass, or "".
func (e *engine) rejection() string {
	for _, reason := range e.rejections {
		if reason != "" {
			return reason
		}
	}
	return ""
}

// batchSize is how many states are looked at before their successors are noted, in order.
const batchSize = 16384

// candidate is a successor that was not known when its batch began.
type candidate struct {
	state       state
	fingerprint uint64
	parent      uint32
	step        step
}

// expand makes the successors of a part of the level, on all processors; the order is that of one.
func (s *search) expand(from, to int) [][]candidate {
	parts := len(s.engines)
	found := make([][]candidate, parts)
	var wg sync.WaitGroup
	for p, e := range s.engines {
		wg.Go(func() {
			first, last := from+(to-from)*p/parts, from+(to-from)*(p+1)/parts
			emitted := map[uint64]bool{}
			for i := first; i < last; i++ {
				e.classify(&s.frontier[i], s.numbers[i])
				for k := range e.successors(&s.frontier[i]) {
					t := &e.out[k]
					id := e.fingerprint(&t.state)
					if s.config.Liveness && !t.step.kind.isExternal() {
						e.edges = append(e.edges, edge{s.numbers[i], id})
					}
					if emitted[id] || s.seen.has(id) {
						continue
					}
					emitted[id] = true
					found[p] = append(found[p], candidate{t.state, id, s.numbers[i], t.step})
				}
			}
		})
	}
	wg.Wait()
	return found
}
