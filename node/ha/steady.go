package ha

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// decideSteady replaces a failed primary, and otherwise keeps the sync rule in line with the healthy
// standbys.
func decideSteady(v View) Decision {
	l := v.Leadership
	primary := v.member(l.Primary)
	if v.Request != nil && !awaitsLateMember(v, primary) {
		return decideRequest(v, primary)
	}
	v.Request = nil // it stays pending, and delays nothing

	reason, failed := primaryFailed(&v, primary)
	switch {
	case primary != nil && awaitsComparison(&l, primary):
		if failed && !v.allCold() { // otherwise an election would wait for the same comparison
			if d := startFailover(v, primary, reason); d.Next != nil {
				return d
			}
		}
		return startComparison(v, primary)
	case primary != nil && v.mayBeBooting(primary):
		return Decision{Waiting: describeAwaited(primary)}
	case failed:
		d := startFailover(v, primary, reason)
		if d.Next != nil || !runningDiskFull(primary) {
			return d
		}
		reason = d.Waiting // keep reconciling: removing a dead standby may make an election possible
	case reason != "":
		return Decision{Waiting: reason, Probers: probers(v, primary)}
	}
	d := openNewCluster(v, l.NextRule == nil && l.Rule.Acks >= v.Spec.Acks, reconcileRule(v, primary))
	d.Waiting = cmp.Or(d.Waiting, reason)
	if changed, due := changeMode(v, primary); due && d.Next == nil {
		d = changed
	}
	if served, due := recordOpening(v, primary); due && d.Next == nil {
		d = served
	}
	if reserved, due := reserveTimeline(v); due && d.Next == nil {
		d = reserved
	}
	if noted, due := recordMissing(v); due && d.Next == nil {
		d = noted
	}
	if moved, due := moveForSpace(v, primary); due && d.Next == nil {
		d = moved
	}
	d.Replace = append(d.Replace, incarnationsToReplace(v)...)
	d.Probers = append(d.Probers, probers(v, primary)...)
	if standbysStalledFor(&v, primary) > 0 {
		d.TestLink = primary.Host
		d.Waiting = fmt.Sprintf("no synchronous standby receives WAL; %s is replaced if the link of host %s is at fault",
			primary.Instance, primary.Host)
		if v.leastAcks() == 0 {
			d.Waiting += fmt.Sprintf(", and otherwise the standbys leave the sync rule after %s", StallTimeout)
		}
	}
	warnCommitWait(&d, v, primary)
	warnImpairments(&d, &v, primary)
	return d
}

// incarnationsToReplace returns the lost incarnations that are neither the primary nor a standby in any sync
// rule.
func incarnationsToReplace(v View) (incarnations []model.Incarnation) {
	l := v.Leadership
	for i := range v.Members {
		m := &v.Members[i]
		if !m.inContact() || !m.hasReport() ||
			m.Report.IncarnationLost == "" && !slices.Contains(ElectionRule(&l).Lost, m.Incarnation) {
			continue
		}
		if m.Incarnation != l.Primary && !JointRule(ElectionRule(&l), l.EffectiveRule()).HasStandby(m.Incarnation) {
			incarnations = append(incarnations, m.Incarnation)
		}
	}
	return incarnations
}

// openNewCluster opens a new cluster to clients once its sync rule is complete, unless d already commits a
// change.
func openNewCluster(v View, complete bool, d Decision) Decision {
	if v.Leadership.Serving || d.Next != nil {
		return d
	}
	if !complete {
		if d.Waiting == "" {
			d.Waiting = "waiting for enough standbys before opening the new cluster"
		}
		return d
	}
	next := clone(v.Leadership)
	next.Serving = true
	return commit(v, next, model.SeverityInfo, model.EventClusterOpened, v.Leadership.Primary,
		"opening %s to clients; commits wait for %s", v.nameOf(next.Primary), v.formatRule(next.Rule))
}

// startFailover starts an election if the reachable members could complete it. Otherwise an election could
// only harm a primary that still works on the other side of a partition.
func startFailover(v View, primary *Member, reason string) Decision {
	l := v.Leadership
	if l.Paused {
		return Decision{Waiting: reason + "; " + pausedHint(l.Cluster)}
	}
	if primary != nil && primary.inContact() && primary.crashed() && v.Crashes > 1 &&
		primary.IdleFor <= ProgressTimeout {
		return Decision{Waiting: reason + "; second crash within ten minutes, restarting in place"}
	}
	if crashedWithNowhereToGo(&v, primary) {
		return Decision{Waiting: reason + "; its disk is full and no standby has room, restarting in place"}
	}
	missing, enough := canRecruit(v)
	if runningDiskFull(primary) && (l.Rule.Acks == 0 || !enough && ruleChangeStuck(&l, primary)) {
		return diskFullSwitchover(v, primary, reason)
	}
	if !enough {
		return Decision{Waiting: reason + "; " + missing}
	}
	next := clone(l)
	next.Epoch, next.Phase, next.Primary, next.Switchover = l.Epoch+1, model.Recruiting, "", nil
	if primary != nil {
		next.DetectionTime = max(primary.Age, primary.HostStatus.Silence)
		if primary.inContact() && primary.Report.Failure == "" { // hung or self-fenced, so Age understates the outage
			next.DetectionTime = max(primary.Age, min(primary.Report.HealthCheckAge, primary.IdleFor),
				min(primary.Report.CommitWait, primary.Report.StoreAge))
		}
	}
	next.DetectionTime += unaccounted(&v, next.DetectionTime)
	next.BeforeRequest = 0
	return announceElection(commit(v, next, model.SeverityError, model.EventPrimaryFailed, l.Primary, "%s", reason))
}

// canRecruit reports whether the reachable members suffice for an election and, if not, what is missing.
func canRecruit(v View) (missing string, ok bool) {
	contact := IncarnationSet{}
	others := 0
	for i := range v.Members {
		m := &v.Members[i]
		readOnly := m.Report.DiskFull && m.Report.State == Running && !m.Report.Primary // see readOnlyFallback
		if m.inContact() && m.Report.State != Absent && m.Report.State != Initializing &&
			m.Report.IncarnationLost == "" && (m.Incarnation != v.Leadership.Rule.Primary || readOnly) {
			contact[m.Incarnation] = true
			others++
		}
	}
	if v.Leadership.Mode == model.Lease {
		return "no standby is reachable", others > 0
	}
	if !hasElectionQuorum(&v.Leadership, contact) {
		return missingQuorumReason(v, ElectionRule(&v.Leadership), contact), false
	}
	return "", true
}

func pausedHint(cluster string) string {
	return "automatic failover is paused (pgctl cluster resume " + cluster + ")"
}

// dataLossHint ends the messages about elections that cannot complete safely.
func dataLossHint(cluster string) string {
	return fmt.Sprintf("to accept data loss, run pgctl failover %s --to INSTANCE --allow-data-loss", cluster)
}

// missingQuorumReason tells the operator which instances an election needs in addition to r.
func missingQuorumReason(v View, rule model.SyncRule, r IncarnationSet) string {
	var names []string
	for _, incarnation := range rule.Standbys {
		if m := v.member(incarnation); m != nil && v.reverted(m) {
			names = append(names, v.describeRevert(m))
		} else if !r[incarnation] {
			names = append(names, v.nameOf(incarnation))
		}
	}

	hint := dataLossHint(v.Leadership.Cluster)
	primary := v.nameOf(rule.Primary)
	if m := v.member(rule.Primary); m != nil && m.inContact() && m.Report.Promise != nil &&
		m.Report.Promise.Position.Known() && onForeignTimeline(v.Leadership, m) {
		return fmt.Sprintf("%s was promoted outside pgctl and no other instance is known to have "+
			"all acknowledged commits; inspect its data; %s", primary, hint)
	}
	if m := v.member(rule.Primary); m != nil && v.reverted(m) {
		primary = v.describeRevert(m)
	}
	if rule.Acks == 0 || len(names) == 0 {
		return fmt.Sprintf("only %s has all acknowledged commits and must be brought back; %s", primary, hint)
	}
	return fmt.Sprintf("a safe failover needs %s or enough of %v; %s", primary, names, hint)
}

// reconcileRule advances a pending rule change, or requests the next step towards the sync rule that the spec
// and the health of the standbys call for.
func reconcileRule(v View, primary *Member) Decision {
	l := v.Leadership
	if !primary.inContact() || !primary.Report.Primary || primary.Report.Epoch != l.Epoch {
		return Decision{}
	}
	eligible, waiting := syncCandidates(v, primary)
	wanted, acks := desiredRule(v, primary, eligible)
	if l.Mode == model.Lease {
		wanted, acks = nil, 0
	}
	if l.NextRule != nil {
		return advanceRuleChange(v, primary, wanted, acks)
	}
	target, change := NextRuleStep(l.Rule, wanted, acks, v.leastAcks() > 0)
	if !change {
		return Decision{Waiting: waiting}
	}
	return requestRule(v, target)
}

// advanceRuleChange commits a rule change that the primary has confirmed, or replaces one that depends on a
// standby that has since failed.
func advanceRuleChange(v View, primary *Member, wanted []model.Incarnation, acks int) Decision {
	l := v.Leadership
	if c := primary.Report.Confirmed; c != nil && c.Epoch == l.Epoch && c.Version == l.NextRule.Version {
		next := clone(l)
		next.Rule, next.NextRule, next.Joint = *next.NextRule, nil, nil
		next.Rule.Lost = nil // the confirmation proved that the new rule's standbys have all earlier commits
		d := commit(v, next, model.SeverityInfo, model.EventRuleConfirmed, l.Primary,
			"commits now wait for %s", v.formatRule(next.Rule))
		d.Events[0].Details.Standbys = v.standbyNames(next.Rule)
		warnRemovals(&d, v, l.Rule, next.Rule)
		return d
	}
	if gone := firstNotIn(l.NextRule.Standbys, wanted); gone != "" || l.NextRule.Acks > len(l.NextRule.Standbys) {
		target, change := NextRuleStep(*l.NextRule, wanted, acks, v.leastAcks() > 0)
		if change && !sameRule(target, *l.NextRule) {
			return requestRule(v, target)
		}
	}
	return Decision{Waiting: fmt.Sprintf("waiting for %s to confirm the new sync rule (%s)",
		primary.Instance, v.formatRule(*l.NextRule))}
}

func requestRule(v View, target model.SyncRule) Decision {
	l := v.Leadership
	if primary := v.member(l.Primary); target.Acks < l.EffectiveRule().Acks && isCutOffFromStore(primary) {
		// It would have no effect there, and would forbid the failover that may be needed instead.
		return Decision{Waiting: "the sync rule is lowered once " + primary.Instance + " receives updates from the servers"}
	}

	next := clone(l)
	target.Version = nextVersion(&l)
	joint := JointRule(ElectionRule(&l), target)
	next.NextRule, next.Joint = &target, &joint
	severity := model.SeverityInfo
	if target.Acks < l.EffectiveRule().Acks && !dropsOnlyLeaving(&v, target) && !followsDeparture(&v, target) {
		severity = model.SeverityWarning
	}
	d := commit(v, next, severity, model.EventRuleRequested, l.Primary,
		"changing the sync rule: commits will wait for %s", v.formatRule(target))
	if primary := v.member(l.Primary); primary != nil && v.spansDataCenters(primary, l.EffectiveRule()) {
		warnFallback(&d, v, primary, target)
	}
	return d
}

// dropsOnlyLeaving reports whether target lacks standbys of the present sync rule, and all of them leave as planned.
func dropsOnlyLeaving(v *View, target model.SyncRule) (planned bool) {
	for _, incarnation := range v.Leadership.EffectiveRule().Standbys {
		if target.HasStandby(incarnation) {
			continue
		}
		if m := v.member(incarnation); m == nil || !m.Leaving {
			return false
		}
		planned = true
	}
	return planned
}

// followsDeparture reports whether target only asks for half of the remote standbys that a leaving one has left behind.
func followsDeparture(v *View, target model.SyncRule) bool {
	return v.Spec.CrossDataCenter && slices.Equal(target.Standbys, v.Leadership.EffectiveRule().Standbys) &&
		slices.ContainsFunc(v.Members, func(m Member) bool { return m.Leaving })
}

func isCutOffFromStore(m *Member) bool { return m != nil && m.Report.StoreAge > StandbyTimeout }

func warnRemovals(d *Decision, v View, before, after model.SyncRule) {
	for _, incarnation := range before.Standbys {
		if after.HasStandby(incarnation) {
			continue
		}

		severity := model.SeverityWarning
		if m := v.member(incarnation); m != nil && m.Leaving {
			severity = model.SeverityInfo
		}
		d.Events = append(d.Events, event(v, severity, model.EventStandbyRemoved, incarnation,
			"%s is no longer a synchronous standby", v.nameOf(incarnation)))
	}
}

// syncCandidates returns the standbys that are fit to stay in or join the sync rule. waiting describes the
// first one that is not fit to join yet.
func syncCandidates(v View, primary *Member) (wanted []model.Incarnation, waiting string) {
	if v.Spec.Acks == 0 {
		return nil, ""
	}
	effective := v.Leadership.EffectiveRule()
	for i := range v.Members {
		m := &v.Members[i]
		if m == primary || m.Leaving {
			continue
		}
		if m.syncBlocker() != "" {
			continue
		}
		_, streaming := v.sender(primary, m.Incarnation)
		if effective.HasStandby(m.Incarnation) {
			// A standby with paused replay does not reconnect.
			alive := !m.dead() || removalCanWait(&v, primary, m)
			if alive && !v.lost(m) && m.StalledFor <= StallTimeout && (streaming || !m.Report.ReplayPaused) {
				wanted = append(wanted, m.Incarnation)
			}
			continue
		}
		switch {
		case m.inContact() && streaming && !v.lost(m) && m.StreamingFor >= joinDelay(&v, m) &&
			m.StalledFor <= StallTimeout && (m.Report.ReplayPaused || m.backlog() == ""):
			wanted = append(wanted, m.Incarnation)
		case waiting == "":
			waiting = fmt.Sprintf("%s is not a synchronous standby yet: %s", m.Instance, m.status())
		}
	}
	slices.Sort(wanted)
	return withoutImpaired(&v, primary, wanted), waiting
}

// removalCanWait reports whether the silent standby m may stay in the sync rule a little longer. Rule changes would add
// to the load of a busy host, and after the loss of one they would slow the failovers down.
func removalCanWait(v *View, primary, m *Member) bool {
	mayBeSlow := m.HostStatus.State == model.HostBusy || m.HostStatus.State == model.HostUnknown
	_, streaming := v.sender(primary, m.Incarnation)
	mayBeOpening := m.HostStatus.State == model.HostUp && streaming // a restarted daemon opens its instances in turn
	return (v.MassFailover || mayBeSlow || mayBeOpening) && m.Age > StandbyTimeout && m.Age <= HangTimeout &&
		primary.Report.CommitWait <= TickInterval
}

// joinDelay returns how long a standby must stream before it joins the sync rule. The backoff keeps a
// flapping standby from stalling commits repeatedly. The first standbys of a new cluster, which clients wait for,
// join at once.
func joinDelay(v *View, m *Member) time.Duration {
	l := &v.Leadership
	if isNew := !l.Serving || l.Epoch == 1 && l.Rule.Version < uint64(v.Spec.Instances); isNew && m.Removals == 0 {
		return 0
	}
	return min(MinJoinDelay<<min(m.Removals, 6), MaxJoinDelay)
}

// status describes m's condition for use in messages.
func (m *Member) status() string {
	switch {
	case !m.hasReport():
		return "no heartbeat received yet"
	case m.Age > ContactTimeout:
		return fmt.Sprintf("no heartbeat for %s", m.Age.Round(TickInterval))
	case m.Report.IncarnationLost != "":
		return m.Report.IncarnationLost
	case m.Report.Detail != "":
		return m.Report.Detail
	}
	return string(m.Report.State)
}

func (v *View) formatRule(rule model.SyncRule) string {
	if len(rule.Standbys) == 0 {
		return "no standby"
	}
	return fmt.Sprintf("%d of %v", rule.Acks, v.standbyNames(rule))
}

func (v *View) standbyNames(rule model.SyncRule) []string {
	names := make([]string, len(rule.Standbys))
	for i, incarnation := range rule.Standbys {
		names[i] = v.nameOf(incarnation)
	}
	return names
}
