package ha

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// Check holds a decision against the invariants once more, by other code than the one that made it.
// What it refuses is a bug of ours: nothing is committed, and the error is shown.
func Check(v View, d Decision) error {
	if d.Next == nil {
		return nil
	}
	old, next := v.Leadership, *d.Next
	violation := func(format string, args ...any) error {
		return model.Errorf(model.CodeInternal, "refused to commit a leadership of %s: "+format, append([]any{old.Cluster}, args...)...)
	}
	switch {
	case next.Cluster != old.Cluster:
		return violation("the cluster changed")
	case next.Epoch < old.Epoch || next.Epoch > old.Epoch+1 && old.Phase != model.Unknown:
		return violation("epoch %d follows %d", next.Epoch, old.Epoch)
	case next.EffectiveRule().Version < old.EffectiveRule().Version:
		return violation("rule version %d follows %d", next.EffectiveRule().Version, old.EffectiveRule().Version)
	case old.SystemID != "" && next.SystemID != old.SystemID:
		return violation("the system identifier changed")
	case !validTransition(old, next):
		return violation("%s in epoch %d cannot follow %s in epoch %d", next.Phase, next.Epoch, old.Phase, old.Epoch)
	case next.Epoch > old.Epoch && next.Phase == model.Steady:
		return violation("a new epoch begins with its leader steady")
	}
	if reason := cmp.Or(checkMode(v, next), checkRules(v, next), checkHistory(old, next), checkCatchUp(v, next)); reason != "" {
		return violation("%s", reason)
	}
	if next.Phase == model.Promoting && old.Phase == model.Recruiting {
		if reason := checkChoice(v, next); reason != "" {
			return violation("%s", reason)
		}
	}
	if next.Phase == model.Steady && old.Phase == model.Promoting {
		if reason := checkSteady(v, next); reason != "" {
			return violation("%s", reason)
		}
	}
	return nil
}

// validTransition is the table of phases.
func validTransition(old, next model.Leadership) bool {
	same := next.Epoch == old.Epoch
	if next.Phase == model.Unknown || next.Phase == old.Phase && same {
		return same && next.Primary == old.Primary
	}
	switch old.Phase {
	case model.Bootstrapping:
		return same && next.Phase == model.Steady && next.Primary == old.Primary || !same && next.Phase == model.Bootstrapping
	case model.Steady:
		return !same && next.Phase == model.Recruiting && next.Primary == ""
	case model.Recruiting:
		if directSwitchover(&old) {
			return same && next.Phase == model.Promoting || !same && next.Phase == model.Recruiting && next.Primary == ""
		}
		_, chosen := old.Chosen()
		return same && (next.Phase == model.Promoting || next.Phase == model.Steady && next.Primary == old.Rule.Primary && !chosen)
	case model.Promoting:
		return same && next.Primary == old.Primary && next.Phase == model.Steady || !same && next.Phase == model.Recruiting && next.Primary == ""
	}
	return next.Phase == model.Recruiting && !same && next.Primary == "" || same && next.Phase == model.Steady && next.Primary == old.Primary
}

func checkRules(v View, next model.Leadership) string {
	old := v.Leadership
	for _, rule := range []*model.SyncRule{&next.Rule, next.NextRule, next.Joint} {
		if rule == nil {
			continue
		}
		if rule.Acks < 0 || rule.Acks > len(rule.Standbys)+len(rule.Lost) || rule.Acks == 0 && len(rule.Standbys) > 0 && rule != next.Joint {
			return "a rule waits for as many as it does not name"
		}
		for _, incarnation := range rule.Standbys {
			if slices.Contains(rule.Lost, incarnation) || incarnation == rule.Primary {
				return "a rule names its leader or a lost life as a standby"
			}
		}
	}
	if (next.NextRule == nil) != (next.Joint == nil) {
		return "a change of rules without its joint rule"
	}
	effective := old.EffectiveRule()
	if v.Declared.Strict && next.NextRule != nil && next.NextRule.Acks < min(old.Rule.Acks, effective.Acks, v.Declared.Acks) {
		return "a strict cluster waits for fewer than declared"
	}
	switch {
	case old.Phase == model.Promoting && next.Phase == model.Steady, next.Phase == model.Bootstrapping:
		return "" // a new rule: of checkSteady, or of a cluster without data
	case old.Phase == model.Unknown && Binding(&next).Acks == 0:
		return "" // whatever the rule was: only its leader is enough
	case sameExceptLost(old.Rule, next.Rule) && (old.Joint == nil || next.Joint != nil):
		return checkJoint(old, next)
	}
	primary := v.member(old.Primary)
	if primary == nil || primary.Report.Confirmed == nil || old.NextRule == nil || next.NextRule != nil {
		return "a rule that its leader has not confirmed"
	}
	c := primary.Report.Confirmed
	if old.Phase != model.Steady || next.Phase != model.Steady || !sameRule(*old.NextRule, next.Rule) ||
		c.Epoch != old.Epoch || c.Version != old.NextRule.Version {
		return "a rule that its leader has not confirmed"
	}
	return ""
}

// sameExceptLost says whether a rule is as before, but for lives that were lost and the version.
func sameExceptLost(old, next model.SyncRule) bool {
	gone := slices.DeleteFunc(slices.Clone(old.Standbys), next.HasStandby)
	return next.Primary == old.Primary && next.Acks == old.Acks && firstNotIn(next.Standbys, old.Standbys) == "" &&
		slices.Equal(next.Lost, union(old.Lost, gone))
}

// checkJoint holds that while a change is under way every rule since the confirmed one stays guarded.
func checkJoint(old, next model.Leadership) string {
	if next.Joint == nil || planted.ResumingClearsJoint.On() || planted.NextRuleForgotten.On() {
		return ""
	}
	for _, rule := range []model.SyncRule{Binding(&old), old.Rule, *next.NextRule} {
		if next.Joint.Acks > rule.Acks {
			return "the joint rule waits for more than a rule that may be in force"
		}
		if firstNotIn(rule.Lost, next.Joint.Lost) != "" {
			return "the joint rule forgets a lost life"
		}
		for _, incarnation := range rule.Standbys {
			if !next.Joint.HasStandby(incarnation) && !slices.Contains(next.Joint.Lost, incarnation) {
				return "the joint rule leaves out a standby that may acknowledge"
			}
		}
	}
	return ""
}

// checkHistory holds that no timeline number is forgotten, given away or taken back.
func checkHistory(old, next model.Leadership) string {
	for _, before := range old.History {
		after, known := next.Record(before.Timeline)
		if planted.TimelineByPostgres.On() {
			break
		}
		if !known || after.Epoch != before.Epoch || after.Primary != before.Primary ||
			before.State == model.TimelineSteady && after.State != model.TimelineSteady {
			return "the history of timelines was rewritten"
		}
	}
	if next.SteadyEpoch != old.SteadyEpoch && old.Phase != model.Unknown && (next.SteadyEpoch != next.Epoch || next.Phase != model.Steady || old.Phase == model.Steady) {
		return "a steady epoch without a leader that became steady"
	}
	return ""
}

// checkCatchUp holds that nobody streams, and nobody is streamed from, who could still hear of an older leader's commits.
func checkCatchUp(v View, next model.Leadership) string {
	c := next.CatchUp
	if c == nil || c.Abandoned || v.Leadership.CatchUp != nil && *c == *v.Leadership.CatchUp {
		return ""
	}
	if _, incarnations := recruitsOf(v); !incarnations[c.Incarnation] || !incarnations[c.From] {
		return "somebody is to catch up before both have pledged"
	}
	return ""
}

// checkChoice holds I1: every acknowledged commit is on a member of the recruits, and none of them is
// further than the chosen one.
func checkChoice(v View, next model.Leadership) string {
	old := v.Leadership
	recruits, incarnations := recruitsOf(v)
	chosen := v.member(next.Primary)
	if chosen == nil || !incarnations[next.Primary] && !directSwitchover(&old) {
		return "the chosen one has not pledged"
	}
	if len(next.History) == 0 {
		return "no timeline number was given out"
	}
	if number := next.History[len(next.History)-1].Timeline; slices.ContainsFunc(old.History, func(r model.TimelineRecord) bool { return r.Timeline >= number }) {
		return "a timeline number was given twice"
	}
	if directSwitchover(&old) {
		return checkSwitchover(v, chosen)
	}
	if p := old.Switchover; p != nil && p.Lossy && p.To == next.Primary {
		return ""
	}
	if old.Mode == model.Quorum && !hasElectionQuorum(&old, incarnations) {
		return "too few have pledged: an acknowledged commit could be lost"
	}
	own := Rank(&old, chosen.Report.Promise.Position, chosen.Report.Parent)
	for _, m := range recruits {
		if Rank(&old, m.Report.Promise.Position, m.Report.Parent).Compare(own) > 0 && !planted.ChosenBeforeCaughtUp.On() {
			return m.Instance + " is further than the chosen one"
		}
	}
	return ""
}

// checkSwitchover holds I1 for a switchover without pledges: the old leader has stopped in this epoch, and the next one
// is the one that was ordered and has the record of that shutdown.
func checkSwitchover(v View, chosen *Member) string {
	p := v.Leadership.Switchover
	from := v.member(p.From)
	if planted.ChosenBeforeStop.On() {
		return ""
	}
	if from == nil || from.Report.StoppedAt == nil || from.Report.StoppedAt.Epoch != v.Leadership.Epoch || p.From != v.Leadership.Rule.Primary {
		return "the old leader has not stopped"
	}
	at := from.Report.StoppedAt.At
	if chosen.Incarnation != p.To || chosen.Report.End.Timeline != at.Timeline || chosen.Report.Replayed <= at.LSN {
		return "the chosen one lacks the end of the old leader's log"
	}
	return ""
}

// checkSteady holds that whoever becomes steady has proven its first record with the members that its
// rule names.
func checkSteady(v View, next model.Leadership) string {
	primary := v.member(next.Primary)
	if primary == nil || primary.Report.Promoted == nil || primary.Report.Promoted.Epoch != next.Epoch {
		return "the leader has not been promoted in this epoch"
	}
	if !primary.inContact() {
		return "the leader is not heard"
	}
	if next.Rule.Primary != next.Primary || next.NextRule != nil {
		return "the new leader's rule is not its own"
	}
	for _, incarnation := range next.Rule.Standbys {
		if planted.SteadyUnproven.On() || planted.JoinerByPosition.On() {
			break
		}
		if s, ok := v.sender(primary, incarnation); !ok || s.Flushed < primary.Report.Promoted.Record {
			return v.nameOf(incarnation) + " has not flushed the promotion"
		}
	}
	if v.Declared.Strict && next.Mode == model.Quorum && next.Rule.Acks < v.Declared.Acks {
		return "a strict cluster waits for fewer than declared"
	}
	return ""
}
