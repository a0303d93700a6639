package model

import "slices"

// invalidLeadership returns a CodeRefused error about a field of l.
func invalidLeadership(l *Leadership, field, format string, args ...any) *Error {
	e := Errorf(CodeRefused, format, args...).At(field)
	e.Message = "leadership of " + l.Cluster + ": " + e.Message
	return e
}

// Check returns a CodeRefused error if l is inconsistent.
func (l *Leadership) Check() error {
	phases := []Phase{Bootstrapping, Steady, Recruiting, Promoting, Following, Unknown}
	switch {
	case l.Mode != Quorum && l.Mode != Lease:
		return invalidLeadership(l, "mode", "unknown mode %.20q", l.Mode)
	case !slices.Contains(phases, l.Phase):
		return invalidLeadership(l, "phase", "unknown phase %.20q", l.Phase)
	case l.Epoch == 0:
		return invalidLeadership(l, "epoch", "must be at least 1")
	case l.SteadyEpoch > l.Epoch:
		return invalidLeadership(l, "steadyEpoch", "%d is greater than epoch %d", l.SteadyEpoch, l.Epoch)
	case l.Primary == "" && (l.Phase == Steady || l.Phase == Promoting):
		return invalidLeadership(l, "primary", "required in phase %s", l.Phase)
	case l.Primary != "" && l.Phase == Recruiting:
		return invalidLeadership(l, "primary", "must be empty while recruiting")
	case l.CatchUp != nil && (l.Phase != Recruiting || l.CatchUp.Incarnation == l.CatchUp.From):
		return invalidLeadership(l, "catchUp", "requires phase recruiting (is %s) and two different instances", l.Phase)
	}

	rules := []struct {
		field string
		rule  *SyncRule
	}{{"rule", &l.Rule}, {"nextRule", l.NextRule}, {"joint", l.Joint}}
	for _, r := range rules {
		if r.rule == nil {
			continue
		}
		if err := l.checkRule(r.field, r.rule); err != nil {
			return err
		}
	}

	for i, r := range l.History {
		twice := slices.ContainsFunc(l.History[:i], func(o TimelineRecord) bool { return o.Timeline == r.Timeline })
		if r.Timeline == 0 || twice {
			return invalidLeadership(l, "history", "timeline %d is invalid or listed twice", r.Timeline)
		}
	}
	return nil
}

// checkRule rejects unsatisfiable rules and duplicate members. A joint rule takes the smaller Acks of two
// rules, so it may have standbys and still require no acknowledgement.
func (l *Leadership) checkRule(field string, r *SyncRule) error {
	incarnations := slices.Concat([]Incarnation{r.Primary}, r.Standbys)
	slices.Sort(incarnations)
	switch {
	case r.Acks < 0 || r.Acks > len(r.Standbys)+len(r.Lost):
		return invalidLeadership(l, field, "cannot require %d acknowledgements from %d standbys and %d lost standbys",
			r.Acks, len(r.Standbys), len(r.Lost))
	case r.Acks == 0 && len(r.Standbys) > 0 && field != "joint":
		return invalidLeadership(l, field, "lists %d standbys but requires no acknowledgement", len(r.Standbys))
	case len(slices.Compact(incarnations)) != len(r.Standbys)+1 && field != "joint":
		return invalidLeadership(l, field, "an incarnation is listed twice")
	case slices.ContainsFunc(r.Standbys, func(s Incarnation) bool { return slices.Contains(r.Lost, s) }):
		return invalidLeadership(l, field, "a standby is also listed as lost")
	}
	return nil
}

// CheckSuccessor returns a CodeRefused error if next is not a valid transition from l.
func (l *Leadership) CheckSuccessor(next *Leadership) error {
	unknown := l.Phase == Unknown || next.Phase == Unknown
	switch {
	case next.Epoch < l.Epoch || (next.Epoch > l.Epoch+1 && !unknown):
		return invalidLeadership(next, "epoch", "%d cannot follow %d", next.Epoch, l.Epoch)
	case next.Phase == Following && l.Phase != Following:
		return invalidLeadership(next, "phase", "a cluster cannot become a standby cluster")
	case next.EffectiveRule().Version < l.EffectiveRule().Version:
		return invalidLeadership(next, "rule.version", "%d cannot follow %d",
			next.EffectiveRule().Version, l.EffectiveRule().Version)
	}

	var lost []Incarnation
	for _, l := range []*Leadership{l, next} {
		for _, r := range []*SyncRule{&l.Rule, l.NextRule, l.Joint} {
			if r != nil {
				lost = append(lost, r.Lost...)
			}
		}
	}
	for _, incarnation := range lost {
		if next.Rule.HasStandby(incarnation) || (next.NextRule != nil && next.NextRule.HasStandby(incarnation)) {
			return invalidLeadership(next, "rule", "%s is lost and cannot be a standby", incarnation)
		}
	}

	highest := Timeline(0)
	for _, r := range next.History {
		highest = max(highest, r.Timeline)
		before, given := l.Record(r.Timeline)
		if given && (before.Epoch != r.Epoch || before.Primary != r.Primary) {
			return invalidLeadership(next, "history", "timeline %d belongs to %s of epoch %d",
				r.Timeline, before.Primary, before.Epoch)
		}
	}
	for _, r := range l.History {
		if r.Timeline > highest {
			return invalidLeadership(next, "history", "timeline %d is missing and could be allocated twice", r.Timeline)
		}
	}
	return nil
}
