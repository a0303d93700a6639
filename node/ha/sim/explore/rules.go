package explore

import (
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// ruleSteps generates the store transitions that change the sync rule.
func (e *engine) ruleSteps(s *state) {
	e.markLost(s)
	c := &s.store
	at := s.nodeOf(c.primary)
	if c.phase != steady || at < 0 {
		return
	}
	if c.late { // mutation only
		t := *s
		t.store.lastTimeline().state, t.store.late = timelineSteady, false
		e.add(&t, step{kind: stepRecordHistory})
	}
	prim := &s.nodes[at]
	if prim.role != primary {
		return
	}
	if c.pending && prim.confirmEpoch == c.epoch && prim.confirmVersion == c.next.version {
		t := *s
		n := &t.store
		n.rule, n.next, n.joint, n.pending = n.next, rule{}, rule{}, false
		n.rule.lost = 0
		e.commit(s, &t, step{kind: stepConfirmRule, a: uint8(at)})
	}
	if s.used[ruleChanges] < e.RuleChanges {
		e.proposeRules(s, at)
	}
}

// proposeRules proposes the next rule toward every subset of the eligible standbys: those in the active rule
// and those that are streaming.
func (e *engine) proposeRules(s *state, at int) {
	c := &s.store
	from := c.activeRule()
	eligible := from.standbys
	for i := range e.Nodes {
		n, k := &s.nodes[i], s.conn(at, i)
		streams := k.replied && !k.diverged && epochMatches(k.epoch, c.epoch) && k.incarnation == n.incarnation
		if mutation.JoinByLSN.On() {
			streams = n.hasData && n.end >= s.nodes[at].end
		}
		if i != at && streams && !c.electionRule().lost.has(n.incarnation) {
			eligible |= n.incarnation.set()
		}
	}
	var asked [8]rule
	n := 0
	for wanted := eligible; ; wanted = (wanted - 1) & eligible {
		to := e.nextRuleStep(from, wanted)
		same := to.standbys == from.standbys && to.acks == from.acks && to.lost == from.lost
		for _, other := range asked[:n] {
			same = same || other == to
		}
		if !same && n < len(asked) {
			asked[n], n = to, n+1
			e.proposeRule(s, to)
		}
		if wanted == 0 {
			break
		}
	}
	if c.pending && (c.next.standbys != c.rule.standbys || c.next.acks != c.rule.acks) {
		e.proposeRule(s, c.rule) // withdraw the pending change
	}
}

func (e *engine) proposeRule(s *state, to rule) {
	t := *s
	t.used[ruleChanges]++
	c := &t.store
	to.version = c.activeRule().version + 1
	if to.standbys&c.rule.lost != 0 {
		return
	}
	binding := c.electionRule()
	if mutation.ReplacedRuleIgnored.On() {
		binding = c.rule
	}
	c.joint, c.next, c.pending = joint(binding, to), to, true
	c.joint.version = to.version
	e.commit(s, &t, step{kind: stepProposeRule, a: uint8(to.standbys), b: to.acks})
}

// markLost marks incarnations without data as lost in the rules that list them. The instance gets a new
// incarnation once no rule depends on the old one.
func (e *engine) markLost(s *state) {
	c := &s.store
	named := c.rule.standbys
	if c.pending {
		named |= c.next.standbys | c.joint.standbys
	}
	for i := range e.Nodes {
		n := &s.nodes[i]
		if n.hasData || n.needsClone || n.incarnation == 0 || mutation.IncarnationKept.On() {
			continue
		}
		t := *s
		r := &t.store
		switch {
		case named.has(n.incarnation):
			version := c.activeRule().version + 1
			for _, k := range []*rule{&r.rule, &r.next, &r.joint} {
				if k.standbys.has(n.incarnation) {
					k.standbys, k.lost = k.standbys&^n.incarnation.set(), k.lost|n.incarnation.set()
				}
			}
			switch {
			case mutation.StaleConfirmation.On():
			case c.pending:
				r.next.version = version
			default:
				r.rule.version = version
			}
			t.nextIncarnation(e, i)
			e.commit(s, &t, step{kind: stepMarkLost, a: uint8(i)})
		case n.incarnation == c.primary || n.incarnation == c.rule.primary:
		default:
			t.nextIncarnation(e, i)
			e.add(&t, step{kind: stepNewIncarnation, a: uint8(i)})
		}
	}
}

// nextIncarnation gives node i its second incarnation, or retires the node if it has used both.
func (s *state) nextIncarnation(e *engine, i int) {
	if n := &s.nodes[i]; int(n.incarnation) <= e.Nodes {
		n.incarnation, n.needsClone = n.incarnation+incarnation(e.Nodes), true
	} else {
		n.incarnation = 0
	}
}
