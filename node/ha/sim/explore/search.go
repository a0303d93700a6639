package explore

import (
	"fmt"
	"hash/maphash"
	"runtime"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Config describes a bounded model: the cluster, and a budget for each event that could otherwise repeat
// forever. All other steps occur in any order and any number of times.
type Config struct {
	Name             string
	Nodes            int  // at most 4; the first starts as the primary
	Acks             int  // acknowledgements per commit required by the spec
	SyncStandbys     int  // standbys in the initial sync rule; the rest are asynchronous
	Strict           bool // never require fewer than Acks acknowledgements
	Coarse           bool // run internal steps eagerly: a deeper search of fewer interleavings
	TerminateSenders bool // let the agent terminate WAL senders that have not reloaded

	// Budgets per trace.
	Epochs             uint8 // highest epoch; the initial one is 1
	Writes             uint8 // client commits
	Crashes            uint8 // power losses
	DiskLosses         uint8 // lost data directories
	Disconnects        uint8 // broken replication connections
	ExternalPromotions uint8 // promotions that bypass pgctl
	RuleChanges        uint8 // proposed sync rules
	Requests           uint8 // switchovers and manual failovers
	LossyFailovers     uint8 // manual failovers that accept data loss
	CatchUps           uint8 // WAL transfers between recruits

	Liveness bool // also check that a commit stays reachable (I3)

	MaxStates int // stop after about this many states; 0 means one million
	MaxDepth  int // stop at this trace length; 0 means no limit
}

// Result is the outcome of a search.
type Result struct {
	Config    Config
	States    int
	Depth     int    // length of the longest trace explored
	Complete  bool   // every reachable state was visited
	Bound     string // the limit that stopped the search, if any
	Violation string
	Trace     []string // shortest counterexample, one line per step
	Elapsed   time.Duration
}

// String returns a one-line summary.
func (r Result) String() string {
	how := "complete"
	if !r.Complete {
		how = "stopped at " + r.Bound
	}
	what := "no violation"
	if r.Violation != "" {
		how, what = "stopped", r.Violation
	}
	return fmt.Sprintf("%-48s %9d states, %2d steps deep, %s in %.1f s: %s",
		r.Config.Name, r.States, r.Depth, how, r.Elapsed.Seconds(), what)
}

// engine generates successor states and caches its calls to production code. Each worker has its own.
type engine struct {
	Config
	seed         maphash.Seed
	permutations []permutation
	draining     bool
	unchecked    bool // skip the store's validation, which would mask an enabled mutation

	divergences map[divergenceKey]ha.Divergence
	quorums     map[quorumKey]bool
	targets     map[ruleStepKey]rule
	ranks       map[rankKey]model.Position
	rejections  map[transitionKey]string

	out         []successor
	edges       []edge   // recorded only for the liveness check
	goals       []uint32 // states that can commit
	obligations []uint32 // states from which a goal must be reachable
}

type successor struct {
	state state
	step  step
}

func newEngine(c Config, seed maphash.Seed) *engine {
	return &engine{
		Config: c, seed: seed, permutations: permutations(c.Nodes), unchecked: mutationEnabled(),
		divergences: map[divergenceKey]ha.Divergence{},
		quorums:     map[quorumKey]bool{},
		targets:     map[ruleStepKey]rule{},
		ranks:       map[rankKey]model.Position{},
		rejections:  map[transitionKey]string{},
	}
}

// add emits t as a successor.
func (e *engine) add(t *state, what step) {
	if e.Coarse && !e.draining {
		e.drainInternalSteps(t)
	}
	for i := range e.Nodes {
		t.resolvePendingEpoch(&t.nodes[i])
	}
	e.out = append(e.out, successor{*t, what})
}

// commit emits a Leadership change, and flags a violation if the store would reject it.
func (e *engine) commit(s, t *state, what step) {
	if !e.unchecked && e.validateTransition(&s.store, &t.store) != "" {
		t.violation = rejectedTransition
	}
	e.add(t, what)
}

// successors returns the states one step away from s. The slice is valid until the next call.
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

// initialState returns a healthy cluster in epoch 1.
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
			*s.conn(0, i) = conn{
				incarnation: n.incarnation, epoch: 1, reported: 1, flushed: 1, receives: true, replied: true,
			}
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

// search holds the state of a breadth-first search.
type search struct {
	config   Config
	engines  []*engine
	seen     table
	frontier []state  // states at the current depth
	numbers  []uint32 // their indexes in seen
	depth    int
}

// Search visits the reachable states of c breadth-first. It stops early at a violation or a limit.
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

// explain returns the message for a violation.
func (s *search) explain(reason violationKind) string {
	text := violationTexts[reason]
	if reason == rejectedTransition {
		for _, e := range s.engines {
			text += e.rejection()
		}
	}
	return text
}

// rejection returns the store's error for a transition that it rejected, or "".
func (e *engine) rejection() string {
	for _, reason := range e.rejections {
		if reason != "" {
			return reason
		}
	}
	return ""
}

// batchSize is the number of states expanded before their successors are merged into the visited set.
const batchSize = 16384

// candidate is a successor that had not been visited when its batch began.
type candidate struct {
	state       state
	fingerprint uint64
	parent      uint32
	step        step
}

// expand generates the successors of frontier[from:to] in parallel. They are ordered as in a sequential run.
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
