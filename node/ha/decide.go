package ha

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// Decision is the result of [Decide]. The zero Decision means that there is nothing to do.
type Decision struct {
	// Next, if not nil, is the Leadership to commit, by compare-and-set against View.Leadership.
	Next *model.Leadership `json:"next,omitempty"`
	// Replace lists lost incarnations. Their instances are assigned new ones and reinitialized.
	Replace []model.Incarnation `json:"replace,omitempty"`
	// Probers are the members that should probe the primary.
	Probers []model.Incarnation `json:"probers,omitempty"`
	// TestLink is the host whose link should be tested, or empty; see [HeartbeatTracker.RecordLinkTest].
	TestLink string `json:"testLink,omitempty"`
	// Resume lists the standbys whose paused WAL replay should be resumed.
	Resume []model.Incarnation `json:"resume,omitempty"`
	// Events are to be recorded. There is at least one if Next is set.
	Events []model.Event `json:"events,omitempty"`
	// Waiting tells the operator what the cluster is waiting for and, where possible, how to resolve it.
	Waiting string `json:"waiting,omitempty"`
	// Rejection is set if View.Request was rejected.
	Rejection *model.Error `json:"rejection,omitempty"`
	// Accepted is true if View.Request was accepted. If neither is set, the request remains pending.
	Accepted bool `json:"accepted,omitempty"`
}

// NewLeadership returns the initial Leadership of a cluster in which primary runs initdb.
func NewLeadership(cluster string, mode model.Mode, primary model.Incarnation) model.Leadership {
	return model.Leadership{
		Cluster: cluster, Mode: mode, Epoch: 1, Phase: model.Bootstrapping, Primary: primary,
		Rule: model.SyncRule{Primary: primary, Version: 1},
	}
}

// Decide returns the controller's next move for one cluster, which is at most one change of its Leadership.
// It does not modify v. The result must pass [Check] before it is committed.
func Decide(v View) Decision {
	if v.Spec.Instances == 0 {
		return Decision{
			Waiting:   "cluster is stopped (numberOfInstances is 0)",
			Rejection: refuse(v.Request, "the cluster is stopped"),
		}
	}
	if v.Spec.OnTrial {
		return Decision{
			Waiting:   "the adoption is starting the instances closed",
			Rejection: refuse(v.Request, "the cluster is being adopted"),
		}
	}
	if v.Request != nil && v.Request.isMaintenance() {
		return decideMaintenance(v)
	}
	if l := v.Leadership; l.Phase != model.Unknown && highestEpoch(v) > l.Epoch {
		next := clone(l)
		next.Phase = model.Unknown
		return commit(v, next, model.SeverityError, model.EventStoreBehind, "",
			"an instance reports epoch %d but the store is at epoch %d; the store has lost updates",
			highestEpoch(v), l.Epoch)
	}
	if m, t := forgottenTimeline(&v); m != nil {
		next := clone(v.Leadership)
		next.Phase = model.Unknown
		return commit(v, next, model.SeverityError, model.EventStoreBehind, m.Incarnation,
			"%s has served on timeline %d, which the store does not know as steady; the store has lost updates", m.Instance, t)
	}
	if d, lost := markLostIncarnations(v); lost {
		return d
	}
	if d, changed := recordRevert(v); changed {
		return d
	}
	d := decidePhase(v)
	if d.Next == nil {
		d.Resume = pausedBlockers(&v)
	}
	return d
}

func decidePhase(v View) Decision {
	switch v.Leadership.Phase {
	case model.Bootstrapping:
		return decideBootstrapping(v)
	case model.Steady:
		return decideSteady(v)
	case model.Recruiting:
		return decideRecruiting(v)
	case model.Promoting:
		return decidePromoting(v)
	}
	return decideUnknown(v)
}

// markLostIncarnations moves incarnations whose data is gone from Standbys to Lost in every sync rule. It
// bumps the version to invalidate earlier confirmations, since a lost standby may have been the only one to
// acknowledge later commits.
func markLostIncarnations(v View) (Decision, bool) {
	gone, changed := IncarnationSet{}, false
	for _, rule := range []model.SyncRule{ElectionRule(&v.Leadership), v.Leadership.EffectiveRule()} {
		for _, incarnation := range rule.Standbys {
			m := v.member(incarnation)
			if m == nil || m.hasReport() && (m.Report.IncarnationLost != "" || m.Report.State == Absent) {
				gone[incarnation] = true
			}
		}
	}
	if len(gone) == 0 {
		return Decision{}, false
	}
	next := clone(v.Leadership)
	version := nextVersion(&next)
	for _, rule := range []*model.SyncRule{&next.Rule, next.NextRule, next.Joint} {
		if rule == nil {
			continue
		}
		lost := false
		*rule, lost = withLost(*rule, gone)
		changed = changed || lost
	}
	if !changed {
		return Decision{}, false
	}
	if next.NextRule != nil {
		next.NextRule.Version = version
	} else {
		next.Rule.Version = version
	}
	d := Decision{Next: &next}
	for _, incarnation := range slices.Sorted(maps.Keys(gone)) {
		d.Replace = append(d.Replace, incarnation)
		d.Events = append(d.Events, event(v, model.SeverityWarning, model.EventIncarnationLost, incarnation,
			"%s has lost its data and no longer counts towards the quorum", v.nameOf(incarnation)))
	}
	return d, true
}

func decideBootstrapping(v View) Decision {
	l := v.Leadership
	primary := v.member(l.Primary)
	switch {
	case primary == nil || primary.Age > HangTimeout && v.PhaseAge > HangTimeout:
		for _, m := range v.Members {
			if m.Incarnation != l.Primary && m.Age <= ContactTimeout && m.Incarnation != "" && !m.Leaving {
				next := NewLeadership(l.Cluster, l.Mode, m.Incarnation)
				next.Epoch, next.Rule.Version, next.Paused = l.Epoch+1, nextVersion(&l), l.Paused
				d := commit(v, next, model.SeverityWarning, model.EventBootstrapMoved, m.Incarnation,
					"bootstrap host is unreachable; initializing the cluster on %s instead", m.Instance)
				d.Replace = []model.Incarnation{l.Primary}
				return d
			}
		}
		return Decision{Waiting: "bootstrap host is unreachable and no other host is available"}
	case primary.Report.IncarnationLost != "" && primary.inContact():
		return Decision{Waiting: primary.Instance + " cannot initialize the cluster: " + primary.Report.IncarnationLost}
	case primary.inContact() && primary.Report.Primary && primary.Report.State == Running &&
		primary.Report.SystemID != "" && primary.Report.Epoch == l.Epoch:
		next := clone(l)
		next.Phase, next.SteadyEpoch, next.SystemID = model.Steady, l.Epoch, primary.Report.SystemID
		next.History = []model.TimelineRecord{{
			Timeline: primary.Report.End.Timeline, Epoch: l.Epoch, Primary: l.Primary,
			State: model.TimelineSteady, Reason: "cluster created",
		}}
		return commit(v, next, model.SeverityInfo, model.EventClusterCreated, l.Primary,
			"cluster initialized on %s", primary.Instance)
	}
	return Decision{Waiting: fmt.Sprintf("%s is initializing the cluster: %s", primary.Instance, primary.Report.Detail)}
}

// decideUnknown handles a store that may be out of date. It recovers automatically only if an open primary
// still has the standbys that its own durable sync rule requires, or if there is a [currentSuperset]. Every other case
// needs an operator.
func decideUnknown(v View) Decision {
	if r := v.Request; r != nil && r.Failover {
		return manualFailover(v)
	}
	l := v.Leadership
	if m := v.member(l.Primary); m != nil && m.inContact() && m.Age < v.PhaseAge && m.Report.Primary &&
		m.Report.Open && l.Rule.Primary == l.Primary &&
		confirmedByMembers(v, m) && highestEpoch(v) <= l.Epoch {
		next := clone(l)
		next.Phase, next.SteadyEpoch = model.Steady, l.Epoch
		trustOnly(&next, l.Primary)
		return commit(v, next, model.SeverityInfo, model.EventPrimaryVerified, l.Primary,
			"standbys confirmed that %s is still the primary; the restored store is current", m.Instance)
	}
	for i := range v.Members {
		if m := &v.Members[i]; provesNewerRule(&v, m) {
			return commit(v, verifiedAfterRestore(v, m), model.SeverityInfo, model.EventPrimaryVerified, m.Incarnation,
				"standbys confirmed that %s is the primary in epoch %d, ahead of the restored store; resuming",
				m.Instance, m.Report.HighestEpoch)
		}
	}
	if m := currentSuperset(&v); m != nil {
		return commit(v, verifiedAfterRestore(v, m), model.SeverityInfo, model.EventPrimaryVerified, m.Incarnation,
			"%s has kept running and has the WAL of all other instances; continuing from it", m.Instance)
	}

	choose := fmt.Sprintf("choose a primary with pgctl failover %s --to INSTANCE", v.Leadership.Cluster)
	return Decision{
		Waiting:   "the store was restored or recovered and may be out of date; compare the WAL positions and " + choose,
		Rejection: refuse(v.Request, "the store may be out of date; %s", choose),
	}
}

// confirmedByMembers reports whether the primary enforces the store's sync rule and so many standbys stream
// from it that no later election can have reached a quorum. They must have replied since the restore, because
// a primary that was paused still lists dead connections.
func confirmedByMembers(v View, primary *Member) bool {
	rule, c := v.Leadership.EffectiveRule(), primary.Report.Confirmed
	streaming := 0
	for _, incarnation := range rule.Standbys {
		if _, ok := v.sender(primary, incarnation); ok {
			streaming++
		}
	}
	return c != nil && primary.Age+primary.Report.UnackedFor < v.PhaseAge && c.Epoch == v.Leadership.Epoch &&
		c.Version == rule.Version && rule.Acks > 0 && streaming >= rule.Acks
}

// highestEpoch returns the highest epoch that any member has acted on or promised, or that a reverted store has lost.
func highestEpoch(v View) model.Epoch {
	highest := v.Leadership.ReservedEpoch
	for _, m := range v.Members {
		if !m.hasReport() {
			continue // the report may even be from a deleted cluster of the same name
		}
		highest = max(highest, m.Report.Epoch, m.Report.HighestEpoch)
		if m.Report.Promise != nil {
			highest = max(highest, m.Report.Promise.Epoch)
		}
	}
	return highest
}

// commit returns a Decision that commits next, with one event that explains it.
func commit(
	v View, next model.Leadership, s model.Severity, kind model.EventKind, subject model.Incarnation, format string,
	args ...any,
) Decision {
	e := event(v, s, kind, subject, format, args...)
	e.Epoch = next.Epoch
	if next.Phase != model.Recruiting || next.Epoch != v.Leadership.Epoch {
		next.CatchUp = nil
	}
	if next.Phase == model.Steady || next.Phase == model.Unknown {
		next.ColdStart = ""
	}
	if next.Phase == model.Steady {
		next.Revert = nil
	}
	return Decision{Next: &next, Events: []model.Event{e}}
}

// announceElection completes the event of d, whose message gives the cause of an election.
func announceElection(d Decision) Decision {
	e := &d.Events[0]
	e.Details.Cause = e.Message
	e.Message += "; starting an election"
	return d
}

func event(
	v View, s model.Severity, kind model.EventKind, subject model.Incarnation, format string, args ...any,
) model.Event {
	e := model.Event{
		Severity: s, Cluster: v.Leadership.Cluster, Epoch: v.Leadership.Epoch, Kind: kind,
		Message: fmt.Sprintf(format, args...),
	}
	if m := v.member(subject); m != nil {
		e.Instance, e.Host = m.Instance, m.Host
	}
	return e
}

func refuse(r *Request, format string, args ...any) *model.Error {
	if r == nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, format, args...)
}

func nextVersion(l *model.Leadership) uint64 {
	version := max(l.Rule.Version, l.ReservedRuleVersion)
	for _, rule := range []*model.SyncRule{l.NextRule, l.Joint} {
		if rule != nil {
			version = max(version, rule.Version)
		}
	}
	return version + 1
}

// clone returns a copy of l whose rules, switchover, catch-up and history can be modified independently.
func clone(l model.Leadership) model.Leadership {
	copyRule := func(r *model.SyncRule) *model.SyncRule {
		if r == nil {
			return nil
		}
		c := *r
		c.Standbys, c.Lost = slices.Clone(r.Standbys), slices.Clone(r.Lost)
		return &c
	}
	l.Rule = *copyRule(&l.Rule)
	l.NextRule, l.Joint = copyRule(l.NextRule), copyRule(l.Joint)
	if l.Switchover != nil {
		switchover := *l.Switchover
		l.Switchover = &switchover
	}
	if l.CatchUp != nil {
		catchUp := *l.CatchUp
		l.CatchUp = &catchUp
	}
	l.History = slices.Clone(l.History)
	return l
}
