package explore

import (
	"fmt"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// This file converts model values to call the production code. Results are cached, because a search makes few
// distinct calls.

// incarnationNames maps each incarnation to a model.Incarnation.
var incarnationNames = [...]model.Incarnation{
	"", "alpha001", "bravo002", "charl003", "delta004", "echo0005", "foxtr006", "golf0007", "hotel008",
}

func (s incarnations) list() []model.Incarnation {
	var list []model.Incarnation
	for l := incarnation(1); l <= 8; l++ {
		if s.has(l) {
			list = append(list, incarnationNames[l])
		}
	}
	return list
}

func setOf(list []model.Incarnation) incarnations {
	var s incarnations
	for _, name := range list {
		for l, known := range incarnationNames {
			if known == name {
				s |= incarnation(l).set()
			}
		}
	}
	return s
}

func (r rule) syncRule() model.SyncRule {
	return model.SyncRule{
		Primary: incarnationNames[r.primary], Standbys: r.standbys.list(), Lost: r.lost.list(),
		Acks: int(r.acks), Version: uint64(r.version),
	}
}

// ruleOf is the inverse of rule.syncRule, with prim as the primary.
func ruleOf(r model.SyncRule, prim incarnation) rule {
	return rule{
		primary: prim, standbys: setOf(r.Standbys), lost: setOf(r.Lost), acks: uint8(r.Acks), version: uint8(r.Version),
	}
}

// quorumKey is the cache key for ha.HasQuorum.
type quorumKey struct {
	rule     rule
	recruits incarnations
}

func (e *engine) hasQuorum(r rule, recruits incarnations) bool {
	r.version = 0
	key := quorumKey{r, recruits}
	if enough, known := e.quorums[key]; known {
		return enough
	}
	set := ha.IncarnationSet{}
	for _, name := range recruits.list() {
		set[name] = true
	}
	enough := ha.HasQuorum(r.syncRule(), set)
	e.quorums[key] = enough
	return enough
}

func joint(a, b rule) rule { return ruleOf(ha.JointRule(a.syncRule(), b.syncRule()), a.primary) }

// ruleStepKey is the cache key for ha.NextRuleStep.
type ruleStepKey struct {
	from   rule
	wanted incarnations
}

// nextRuleStep returns the next rule toward the wanted standbys, or from if there is none. Its version is 0.
func (e *engine) nextRuleStep(from rule, wanted incarnations) rule {
	from.version = 0
	key := ruleStepKey{from, wanted}
	if to, known := e.targets[key]; known {
		return to
	}
	to, acks := from, e.Acks
	if !e.Strict {
		acks = min(acks, int(wanted.count()))
	}
	if target, changes := ha.NextRuleStep(from.syncRule(), wanted.list(), acks, e.Strict); changes {
		to = ruleOf(target, from.primary)
	}
	e.targets[key] = to
	return to
}

// leadership converts s to a model.Leadership.
func (s *store) leadership() model.Leadership {
	l := model.Leadership{
		Cluster: "small", Mode: model.Quorum, Epoch: model.Epoch(s.epoch), Primary: incarnationNames[s.primary],
		Phase: [...]model.Phase{
			steady: model.Steady, recruiting: model.Recruiting, promoting: model.Promoting,
		}[s.phase],
		SteadyEpoch: model.Epoch(s.steadyEpoch), Serving: true, Rule: s.rule.syncRule(), SystemID: "1",
	}
	if s.pending {
		next, joint := s.next.syncRule(), s.joint.syncRule()
		l.NextRule, l.Joint = &next, &joint
	}
	if p := s.plan; p.active {
		l.Switchover = &model.Switchover{
			From: incarnationNames[p.from], To: incarnationNames[p.to],
			Timeout: ha.SwitchoverTimeout, Released: p.released, Lossy: p.lossy,
		}
	}
	for _, r := range s.timelines {
		if r.number == 0 {
			break
		}
		l.History = append(l.History, model.TimelineRecord{
			Timeline: model.Timeline(r.number), Epoch: model.Epoch(r.epoch),
			Primary: incarnationNames[r.primary], Parent: model.Timeline(r.parent),
			Switch: model.LSN(r.switchPoint),
			State: [...]model.TimelineState{
				model.TimelineAllocated, model.TimelineSteady, model.TimelineFailed,
			}[r.state],
		})
	}
	return l
}

// rankKey is the cache key for ha.Rank.
type rankKey struct {
	timelines                   [maxTimelines]timelineRecord
	timeline, end, parent, left uint8
}

// rank returns the position by which n is compared in an election.
func (e *engine) rank(s *store, n *node) model.Position {
	timeline, end := n.position()
	parent, left := n.parent()
	key := rankKey{s.timelines, timeline, end, parent, left}
	if p, known := e.ranks[key]; known {
		return p
	}
	l := s.leadership()
	own := model.Position{Timeline: model.Timeline(timeline), LSN: model.LSN(end)}
	p := ha.Rank(&l, own, model.TimelineSwitch{Timeline: model.Timeline(parent), End: model.LSN(left)})
	e.ranks[key] = p
	return p
}

// transitionKey is the cache key for validateTransition.
type transitionKey struct{ before, after store }

// validateTransition returns the reason why the store would reject a Leadership change, or "".
func (e *engine) validateTransition(before, after *store) string {
	key := transitionKey{*before, *after}
	if reason, known := e.rejections[key]; known {
		return reason
	}
	old, next := before.leadership(), after.leadership()
	reason := ""
	if err := next.Check(); err != nil {
		reason = fmt.Sprint(err)
	} else if err := old.CheckSuccessor(&next); err != nil {
		reason = fmt.Sprint(err)
	}
	e.rejections[key] = reason
	return reason
}
