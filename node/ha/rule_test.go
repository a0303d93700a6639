package ha_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// allIncarnations is the universe of the property tests; a is the primary.
var allIncarnations = incarnations("abcdef")

// acknowledges models a commit: it succeeds once Acks standbys, which may since have been lost, have flushed
// it.
func acknowledges(rule model.SyncRule, who map[model.Incarnation]bool) bool {
	n := 0
	for _, l := range slices.Concat(rule.Standbys, rule.Lost) {
		if who[l] {
			n++
		}
	}
	return n >= rule.Acks
}

// safe is a brute-force HasQuorum: the recruits include the primary or intersect every set that can
// acknowledge a commit.
func safe(rule model.SyncRule, recruits ha.IncarnationSet) bool {
	if recruits[rule.Primary] {
		return true
	}
	for bits := range 1 << len(allIncarnations) {
		others := map[model.Incarnation]bool{}
		for i, l := range allIncarnations {
			others[l] = bits>>i&1 == 1 && !recruits[l]
		}
		if acknowledges(rule, others) {
			return false
		}
	}
	return true
}

// drawRule draws a rule with Acks ≤ |Standbys| + |Lost|. Acks is zero only if both are empty.
func drawRule(t *rapid.T, name string) model.SyncRule {
	r := model.SyncRule{Primary: incarnation("a"), Version: rapid.Uint64Range(1, 9).Draw(t, name+" version")}
	for _, l := range allIncarnations[1:] {
		switch rapid.SampledFrom([]string{"no", "standby", "standby", "lost"}).Draw(t, name+" "+letters(l)) {
		case "standby":
			r.Standbys = append(r.Standbys, l)
		case "lost":
			r.Lost = append(r.Lost, l)
		}
	}
	if n := len(r.Standbys) + len(r.Lost); n > 0 {
		r.Acks = rapid.IntRange(1, n).Draw(t, name+" acks")
	}
	return r
}

func drawIncarnations(t *rapid.T, name string) ha.IncarnationSet {
	set := ha.IncarnationSet{}
	for _, l := range allIncarnations {
		if rapid.Bool().Draw(t, name+" "+letters(l)) {
			set[l] = true
		}
	}
	return set
}

func TestHasQuorumMatchesModel(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		rule, recruits := drawRule(t, "rule"), drawIncarnations(t, "recruit")
		for _, l := range rule.Lost {
			delete(recruits, l)
		}
		if got, want := ha.HasQuorum(rule, recruits), safe(rule, recruits); got != want {
			t.Fatalf("HasQuorum = %v for %v, want %v", got, recruits, want)
		}
	})
}

// A quorum for the joint rule is a quorum for both rules.
func TestJointRuleCoversBoth(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		a, b, recruits := drawRule(t, "a"), drawRule(t, "b"), drawIncarnations(t, "recruit")
		joint := ha.JointRule(a, b)
		for _, l := range joint.Lost {
			delete(recruits, l)
		}
		if !ha.HasQuorum(joint, recruits) {
			return
		}
		for _, rule := range []model.SyncRule{a, b} {
			if !safe(rule, recruits) {
				t.Fatalf("%v is enough for %s but not safe for %s", recruits, ruleText(&joint), ruleText(&rule))
			}
		}
		j := ha.JointRule(b, a)
		if j.Acks != joint.Acks || !slices.Equal(j.Standbys, joint.Standbys) || !slices.Equal(j.Lost, joint.Lost) {
			t.Fatal("JointRule is not commutative")
		}
	})
}

// Every sequence of steps terminates, at the wanted rule unless strict mode forbids it. Each step is valid
// and minimal, and strict mode never lowers Acks below the spec.
func TestNextRuleStep(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		rule := drawRule(t, "from")
		var wanted []model.Incarnation
		for _, l := range rule.Standbys {
			if rapid.Bool().Draw(t, "keep "+letters(l)) {
				wanted = append(wanted, l)
			}
		}
		for _, l := range allIncarnations[1:] {
			if !rule.HasStandby(l) && !slices.Contains(rule.Lost, l) && rapid.Bool().Draw(t, "add "+letters(l)) {
				wanted = append(wanted, l)
			}
		}
		slices.Sort(wanted)
		spec, strict := rapid.IntRange(1, 5).Draw(t, "acks"), rapid.Bool().Draw(t, "strict")
		acks := min(spec, len(wanted))
		if strict {
			acks = spec
		}
		for step := 0; ; step++ {
			next, change := ha.NextRuleStep(rule, wanted, acks, strict)
			if !change {
				break
			}
			checkRuleStep(t, rule, next, acks, strict)
			next.Version = rule.Version + 1
			if rule = next; step > 20 {
				t.Fatalf("does not terminate: %s", ruleText(&rule))
			}
		}
		reachable := !strict || len(wanted) >= acks
		if reachable &&
			(!slices.Equal(rule.Standbys, wanted) || rule.Acks != min(acks, len(wanted)) || len(rule.Lost) > 0) {
			t.Fatalf("got %s, want %d of {%s}", ruleText(&rule), acks, letters(wanted...))
		}
	})
}

func checkRuleStep(t *rapid.T, from, to model.SyncRule, acks int, strict bool) {
	if to.Acks > len(to.Standbys) || (to.Acks == 0) != (len(to.Standbys) == 0) ||
		len(to.Lost) > 0 || to.Primary != from.Primary {
		t.Fatalf("%s leads to invalid rule %s", ruleText(&from), ruleText(&to))
	}
	if !slices.IsSorted(to.Standbys) {
		t.Fatalf("%s is not sorted", ruleText(&to))
	}
	if strict && to.Acks < min(from.Acks, acks) {
		t.Fatalf("a strict cluster goes from %s to %s", ruleText(&from), ruleText(&to))
	}
	moved := 0
	for _, l := range allIncarnations {
		if from.HasStandby(l) != to.HasStandby(l) {
			moved++
		}
	}
	if moved > 1 && from.Acks <= len(from.Standbys) {
		t.Fatalf("%s leads to %s: more than one at once", ruleText(&from), ruleText(&to))
	}
}
