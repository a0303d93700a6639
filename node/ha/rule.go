package ha

import (
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// Incarnations is a set of lives.
type Incarnations map[model.Incarnation]bool

// Enough says whether the pledged set r suffices for a rule: it holds the rule's leader, or so many
// of its standbys that fewer than Acks are left outside. Then nobody can acknowledge anything under
// the rule any more, and every acknowledged commit is on a member of r. A lost life counts as
// outside: it may have been among those that acknowledged.
func Enough(rule model.SyncRule, r Incarnations) bool {
	if r[rule.Primary] {
		return true
	}
	promised := 0
	for _, incarnation := range rule.Standbys {
		if r[incarnation] {
			promised++
		}
	}
	needed := len(rule.Standbys) + len(rule.Lost) - rule.Acks + 1
	if planted.OneRecruitTooFew.On() {
		needed--
	}
	return rule.Acks > 0 && promised >= needed
}

// Joint is what holds while a rule gives way to another: the fewer acknowledgements of either, by
// the standbys of both.
func Joint(a, b model.SyncRule) model.SyncRule {
	return model.SyncRule{
		Primary:  a.Primary,
		Standbys: union(a.Standbys, b.Standbys),
		Acks:     min(a.Acks, b.Acks),
		Lost:     union(a.Lost, b.Lost),
		Version:  max(a.Version, b.Version),
	}
}

// Binding is the rule that a recruitment has to satisfy.
func Binding(l *model.Leadership) model.SyncRule {
	if l.Joint != nil && !planted.NextRuleIgnored.On() {
		return *l.Joint
	}
	return l.Rule
}

// hasElectionQuorum says whether the pledged set r suffices for every rule that may be in force.
func hasElectionQuorum(l *model.Leadership, r Incarnations) bool {
	if planted.RulesEachForItself.On() {
		return Enough(l.Rule, r) && Enough(l.EffectiveRule(), r)
	}
	return Enough(Binding(l), r)
}

// Target is the next single step from a rule towards the wanted standbys and acknowledgements: remove,
// then lower; raise, then add; both at once where the rule between would be invalid. Where strict
// forbids to remove, and where others are there to take over, it adds first: commits never wait for
// nobody in between. It returns false when nothing is left to do, or nothing is allowed.
func Target(from model.SyncRule, wanted []model.Incarnation, acks int, strict bool) (model.SyncRule, bool) {
	to := model.SyncRule{Primary: from.Primary, Standbys: slices.Clone(from.Standbys), Acks: from.Acks}
	gone, added := firstNotIn(from.Standbys, wanted), firstNotIn(wanted, from.Standbys)
	least := 0
	if strict || len(wanted) > 0 {
		least = min(from.Acks, acks)
	}
	switch {
	case gone != "" && len(to.Standbys) > least:
		to.Standbys = slices.DeleteFunc(to.Standbys, func(l model.Incarnation) bool { return l == gone })
		to.Acks = min(to.Acks, len(to.Standbys))
	case to.Acks > len(to.Standbys): // after a loss
		if least > len(to.Standbys) {
			to.Standbys = union(to.Standbys, wanted)
		}
		to.Acks = min(to.Acks, len(to.Standbys))
	case gone == "" && to.Acks > acks && to.Acks > 1:
		to.Acks--
	case gone == "" && to.Acks < acks && to.Acks < len(to.Standbys):
		to.Acks++
	case added != "":
		to.Standbys = union(to.Standbys, []model.Incarnation{added})
		if to.Acks < max(acks, 1) && to.Acks < len(to.Standbys) {
			to.Acks++
		}
	case len(from.Lost) == 0 || gone != "":
		return from, false
	}
	return to, to.Acks >= least
}

// withLost moves lives that exist no more from the standbys to the lost ones; changed says whether
// any was there.
func withLost(rule model.SyncRule, gone Incarnations) (_ model.SyncRule, changed bool) {
	var kept, lost []model.Incarnation
	for _, incarnation := range rule.Standbys {
		if gone[incarnation] {
			lost = append(lost, incarnation)
		} else {
			kept = append(kept, incarnation)
		}
	}
	rule.Standbys, rule.Lost = kept, union(rule.Lost, lost)
	return rule, len(lost) > 0
}

func sameRule(a, b model.SyncRule) bool {
	return a.Primary == b.Primary && a.Acks == b.Acks && slices.Equal(a.Standbys, b.Standbys)
}

func union(a, b []model.Incarnation) []model.Incarnation {
	both := append(slices.Clone(a), b...)
	slices.Sort(both)
	return slices.Compact(both)
}

func firstNotIn(list, other []model.Incarnation) model.Incarnation {
	for _, incarnation := range list {
		if !slices.Contains(other, incarnation) {
			return incarnation
		}
	}
	return ""
}
