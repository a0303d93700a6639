package ha

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// Decision is what the Raft leader does about one cluster: at most one new leadership, committed by
// compare-and-set against the one that the View showed.
type Decision struct {
	Next    *model.Leadership   `json:"next,omitempty"`    // to commit; nil: nothing
	Replace []model.Incarnation `json:"replace,omitempty"` // lives whose instances get a new one: their data is lost
	Ask     []model.Incarnation `json:"ask,omitempty"`     // members that are to prove the leader themselves
	Events  []model.Event       `json:"events,omitempty"`
	Again   time.Duration       `json:"again,omitempty"`   // to look again after, if nothing is heard of before; 0: at the next tick
	Waiting string              `json:"waiting,omitempty"` // why the cluster is not as it should be, and what would end that
	Answer  *model.Error        `json:"answer,omitempty"`  // to the Request: why it is refused
	Done    bool                `json:"done,omitempty"`    // the Request was taken up
}

// Found is the leadership of a new cluster: leader makes the first directory.
func Found(cluster string, mode model.Mode, primary model.Incarnation) model.Leadership {
	return model.Leadership{
		Cluster: cluster, Mode: mode, Epoch: 1, Phase: model.Bootstrapping, Primary: primary,
		Rule: model.SyncRule{Primary: primary, Version: 1},
	}
}

// Decide is the table of phases and events in docs/failover.md.
func Decide(v View) Decision {
	if v.Declared.Instances == 0 {
		return Decision{Waiting: "stopped by its declaration (numberOfInstances 0)", Answer: refuse(v.Request, "the cluster is stopped")}
	}
	if v.Request != nil && v.Request.isMaintenance() {
		return decideMaintenance(v)
	}
	if l := v.Leadership; l.Phase != model.Unknown && highestEpoch(v) > l.Epoch {
		next := clone(l)
		next.Phase = model.Unknown
		return commit(v, next, model.SeverityError, "store.behind", "",
			"an instance knows of epoch %d, the store only of %d: it lost something", highestEpoch(v), l.Epoch)
	}
	if d, lost := markLostIncarnations(v); lost {
		return d
	}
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

// markLostIncarnations moves lives that exist no more to the lost ones of every rule that names them. It is a
// new version: a confirmation made before is void, since the lost one may have acknowledged alone
// what came after it.
func markLostIncarnations(v View) (Decision, bool) {
	gone, changed := Incarnations{}, false
	for _, rule := range []model.SyncRule{Binding(&v.Leadership), v.Leadership.EffectiveRule()} {
		for _, incarnation := range rule.Standbys {
			m := v.member(incarnation)
			if m == nil || m.hasReport() && (m.Report.IncarnationLost != "" || m.Report.State == Absent && !planted.IncarnationKept.On()) {
				gone[incarnation] = true
			}
		}
	}
	if len(gone) == 0 {
		return Decision{}, false
	}
	next := clone(v.Leadership)
	version := nextVersion(&next)
	if planted.ConfirmedBeforeLoss.On() {
		version = next.EffectiveRule().Version
	}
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
		d.Events = append(d.Events, event(v, model.SeverityWarning, "life.lost", incarnation,
			"the data of %s is lost; it no longer counts as a witness of commits", v.nameOf(incarnation)))
	}
	return d, true
}

func decideBootstrapping(v View) Decision {
	l := v.Leadership
	primary := v.member(l.Primary)
	switch {
	case primary == nil || primary.Age > DetectMost && v.PhaseAge > DetectMost:
		for _, m := range v.Members {
			if m.Incarnation != l.Primary && m.Age <= Fresh && m.Incarnation != "" && !m.Leaving {
				next := Found(l.Cluster, l.Mode, m.Incarnation)
				next.Epoch, next.Rule.Version, next.Paused = l.Epoch+1, nextVersion(&l), l.Paused
				d := commit(v, next, model.SeverityWarning, "bootstrap.moved", m.Incarnation,
					"the host of the first instance is silent; %s starts the cluster instead", m.Instance)
				d.Replace = []model.Incarnation{l.Primary}
				return d
			}
		}
		return Decision{Waiting: "the host that was to start the cluster is silent, and no other one is in contact"}
	case primary.Report.IncarnationLost != "" && primary.inContact():
		return Decision{Waiting: primary.Instance + " cannot make the first data directory: " + primary.Report.IncarnationLost}
	case primary.inContact() && primary.Report.Primary && primary.Report.State == Running && primary.Report.SystemID != "" &&
		primary.Report.Epoch == l.Epoch:
		next := clone(l)
		next.Phase, next.SteadyEpoch, next.SystemID = model.Steady, l.Epoch, primary.Report.SystemID
		next.History = []model.TimelineRecord{{
			Timeline: primary.Report.End.Timeline, Epoch: l.Epoch, Primary: l.Primary,
			State: model.TimelineSteady, Reason: "the cluster was created",
		}}
		return commit(v, next, model.SeverityInfo, "cluster.created", l.Primary, "%s holds the first data directory", primary.Instance)
	}
	return Decision{Waiting: fmt.Sprintf("%s makes the first data directory: %s", primary.Instance, primary.Report.Detail)}
}

// decideUnknown decides nothing on its own but the one case that proves itself: an open leader whose
// members acknowledge under its own durable rule. Everything else is an operator's decision.
func decideUnknown(v View) Decision {
	if r := v.Request; r != nil && r.Failover {
		return manualFailover(v)
	}
	l := v.Leadership
	if m := v.member(l.Primary); m != nil && m.inContact() && m.Age < v.PhaseAge && m.Report.Primary && m.Report.Open && l.Rule.Primary == l.Primary &&
		confirmedByMembers(v, m) && highestEpoch(v) <= l.Epoch {
		next := clone(l)
		next.Phase, next.SteadyEpoch = model.Steady, l.Epoch
		trustOnly(&next, l.Primary)
		return commit(v, next, model.SeverityInfo, "leader.proven", l.Primary,
			"%s proved with its members that it still leads; the restored state is current again", m.Instance)
	}
	for i := range v.Members {
		if m := &v.Members[i]; provesNewerRule(&v, m) {
			return commit(v, electionAfterRestore(v, m), model.SeverityInfo, "leader.proven", m.Incarnation,
				"%s proved with its members that it leads, by a rule of epoch %d that the restored state lacks; it resumes", m.Instance, m.Report.Promised)
		}
	}
	return Decision{
		Waiting: "the store was restored or recovered and may be behind: compare the positions below and say who leads " +
			"(pgctl failover NAME --to INSTANCE)",
		Answer: refuse(v.Request, "the store may be behind: only failover --to INSTANCE can decide who leads"),
	}
}

// confirmedByMembers says whether a leader's last rule is the store's, and so many of its members stream
// from it now that nobody newer can have been recruited without them. They have answered since the store was restored: a
// leader that stood still has connections whose other ends are long gone.
func confirmedByMembers(v View, primary *Member) bool {
	rule, c := v.Leadership.EffectiveRule(), primary.Report.Confirmed
	streaming := 0
	for _, incarnation := range rule.Standbys {
		if _, ok := v.sender(primary, incarnation); ok {
			streaming++
		}
	}
	return c != nil && primary.Age+primary.Report.Unacked < v.PhaseAge && c.Epoch == v.Leadership.Epoch && c.Version == rule.Version && rule.Acks > 0 && streaming >= rule.Acks
}

// highestEpoch is the highest that any instance acted on or durably promised something to.
func highestEpoch(v View) model.Epoch {
	highest := model.Epoch(0)
	for _, m := range v.Members {
		if !m.hasReport() {
			continue // of another life, perhaps of a cluster that was deleted
		}
		highest = max(highest, m.Report.Epoch, m.Report.Promised)
		if m.Report.Promise != nil {
			highest = max(highest, m.Report.Promise.Epoch)
		}
	}
	return highest
}

// commit is the decision for a new leadership and the one event that explains it.
func commit(v View, next model.Leadership, s model.Severity, kind string, subject model.Incarnation, format string, args ...any) Decision {
	e := event(v, s, kind, subject, format, args...)
	e.Epoch = next.Epoch
	if next.Phase != model.Recruiting || next.Epoch != v.Leadership.Epoch {
		next.CatchUp = nil
	}
	return Decision{Next: &next, Events: []model.Event{e}}
}

func event(v View, s model.Severity, kind string, subject model.Incarnation, format string, args ...any) model.Event {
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
	version := l.Rule.Version
	for _, rule := range []*model.SyncRule{l.NextRule, l.Joint} {
		if rule != nil {
			version = max(version, rule.Version)
		}
	}
	return version + 1
}

// clone copies a leadership so deeply that changing the copy leaves the original alone.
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
