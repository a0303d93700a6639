package incidents

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const (
	maxCauses = 3
	nameless  = "an instance that is gone"
)

// subjects are the first words of the kinds of events that belong under an incident.
var subjects = []string{
	"commits", "comparison", "connections", "disk", "durability", "failover", "guard", "incarnation", "instance",
	"memory", "outage", "primary", "promotion", "recruit", "replay", "revert", "rule", "slot", "standby", "step",
	"switchover", "timeline", "unlogged", "vip", "wal", "wraparound",
}

// account is one incident among the facts.
type account struct {
	*facts
	period
	related   log // during the period and its aftermath
	latest    bool
	former    string // the primary before it, or nameless
	successor string // the primary after it
}

// incidents returns the latest ones, oldest first.
func (f *facts) incidents(limit int) []api.Incident {
	periods := f.periods()
	periods = periods[max(0, len(periods)-limit):]

	all := []api.Incident{}
	if i, ok := f.recovery(); ok && len(periods) < limit {
		all = append(all, i)
	}
	for n, p := range periods {
		a := account{facts: f, period: p, latest: n == len(periods)-1}
		until := p.to.Add(aftermath)
		if !a.latest && periods[n+1].from.Before(until) {
			until = periods[n+1].from.Add(-time.Nanosecond)
		}
		a.gather(until)
		all = append(all, a.tell())
	}

	all = append(all, f.emptyings(all)...)
	all = append(all, f.changes()...)
	all = append(all, f.failedRestores()...)
	slices.SortStableFunc(all, func(a, b api.Incident) int { return a.Began.Compare(b.Began) })
	return all[max(0, len(all)-limit):]
}

// gather finds the instances and events of the incident.
func (a *account) gather(until time.Time) {
	deposed := a.evidence.of(model.EventPrimaryFailed, model.EventSwitchoverStarted, model.EventComparisonStarted)
	a.former = cmp.Or(deposed.first().Instance, a.primaryAt(a.from), nameless)
	a.successor = cmp.Or(a.evidence.of(model.EventPrimarySteady).last().Instance, a.former)
	if len(a.promotions) > 0 {
		a.successor = cmp.Or(a.nameOf(a.promotions[len(a.promotions)-1]), "another instance")
	}

	requests := a.events.between(a.to, until).of(model.EventReinitRequested, model.EventRestoreRequested,
		model.EventUpgradeRequested)
	if len(requests) > 0 { // what follows is the operator's doing
		until = requests[0].At
	}
	a.related = a.events.where(func(e model.Event) bool {
		inTime := !e.At.Before(a.from) && !e.At.After(until)
		return (inTime && slices.Contains(subjects, e.Kind.Subject())) || a.isDivergence(e) || a.isLateEvidence(e)
	})
}

func (a *account) tell() api.Incident {
	i := api.Incident{
		Began:        a.from.Round(time.Millisecond),
		Ongoing:      a.ongoing,
		BeganUnknown: a.ongoing && a.from.Equal(a.now),
		RequestedBy:  a.requester(),
		Estimated:    a.isEstimated(),
		Cause:        a.cause(),
		Code:         a.code(),
		Actions:      a.actions(),
		Tasks:        a.tasks(),
		Events:       a.related,
	}
	i.Kind, i.Title = a.title()
	i.Loss, i.LossReason = a.loss()
	if stop, found := a.plannedStop(); found {
		stop.retell(&i, a.evidence.has(model.EventPrimaryFailed, model.EventInstanceCrashed))
	}
	i.Loss, i.LossReason = a.withUnlogged(i.Loss, i.LossReason)

	waited, text := a.wait()
	i.WaitMs = waited.Milliseconds()
	i.Wait = text
	return i
}

func (a *account) title() (api.IncidentKind, string) {
	moved := a.successor != a.former
	asked := a.evidence.first().Kind == model.EventSwitchoverStarted && !a.evidence.has(model.EventPrimaryFailed)
	switch {
	case moved && a.handedOver():
		return api.IncidentSwitchover, "switchover from " + a.former + " to " + a.successor
	case moved:
		return api.IncidentFailover, "failover from " + a.former + " to " + a.successor
	case asked && a.ongoing:
		return api.IncidentSwitchover, "switchover from " + a.former
	case asked:
		return api.IncidentSwitchover, "abandoned switchover from " + a.former
	case a.isPlannedRestart():
		return api.IncidentOutage, "planned restart of " + a.former
	case a.ongoing:
		return api.IncidentOutage, "outage"
	case a.evidence.has(model.EventRestoreReplaced):
		return api.IncidentOperation, "replacement of the data"
	case a.evidence.has(model.EventComparisonStarted):
		return api.IncidentOutage, "restart of the host of " + a.former
	case a.restarted():
		return api.IncidentOutage, "crash and restart of " + a.former
	}
	return api.IncidentOutage, "outage without a failover"
}

// handedOver reports whether there were promotions, each after a clean shutdown.
func (a *account) handedOver() bool {
	unclean := func(r model.TimelineRecord) bool { return !r.CleanShutdown }
	return len(a.promotions) > 0 && !slices.ContainsFunc(a.promotions, unclean)
}

// isPlannedRestart reports whether the incident is a restart in place in which nothing has failed.
func (a *account) isPlannedRestart() bool {
	return a.isRestartOfPrimary(a.evidence.first()) && !a.restarted()
}

func (a *account) restarted() bool {
	return a.evidence.has(model.EventInstanceCrashed, model.EventMemoryExhausted, model.EventPrimarySteady,
		model.EventComparisonStarted)
}

func (a *account) code() model.ProblemCode {
	if a.ongoing && len(a.status.Problems) > 0 {
		return a.status.Problems[0].Code
	}
	return cmp.Or(a.evidence.of(model.EventOutageEnded).first().Code, a.evidence.of(model.EventOutageBegan).first().Code)
}

func (a *account) cause() string {
	var causes []string
	for n, e := range a.evidence {
		text := cmp.Or(e.Details.Cause, e.Message)
		switch {
		case slices.Contains(electionStarts, e.Kind), a.isFaultOfPrimary(e), a.isRestartOfPrimary(e):
			causes = append(causes, text)
		case e.Kind == model.EventOutageBegan && n == 0: // otherwise it is an effect
			causes = append(causes, text)
		}
	}

	causes = slices.Compact(causes)
	if len(causes) > 0 {
		return strings.Join(causes[:min(len(causes), maxCauses)], "; then ")
	}
	if a.ongoing && len(a.status.Problems) > 0 {
		return describeProblem(a.status.Problems[0])
	}

	code := a.code()
	for _, kind := range a.problems {
		if kind.Code == code {
			return fmt.Sprintf("%s (%s)", strings.TrimSuffix(kind.Meaning, "."), code)
		}
	}
	if a.isEstimated() {
		return "the primary accepted no writes while there was no Raft quorum"
	}
	return "unknown: the event log does not have it"
}

func describeProblem(p api.Problem) string {
	if p.Reason == "" {
		return p.Message
	}
	return p.Message + ": " + p.Reason
}

// wait returns how long clients have waited, or 0 if that was not measured to the end.
func (a *account) wait() (time.Duration, string) {
	var metered, promoting time.Duration
	for _, e := range a.evidence.of(model.EventOutageEnded) {
		metered += time.Duration(e.OutageMs) * time.Millisecond
	}
	for _, r := range a.promotions {
		promoting += r.Durations.Total()
	}

	span := a.to.Sub(a.from)
	stops := a.evidence.of(model.EventRestoreReplaced, model.EventUpgradeStarted)
	switch {
	case a.ongoing && len(a.evidence) == 0:
		return 0, "are waiting; the beginning is not recorded"
	case a.ongoing:
		return 0, "have been waiting for " + formatWait(span)
	case a.lacksEnd():
		return 0, "waited at least " + formatWait(span) + "; the end is not recorded"
	case a.isEstimated():
		return metered, "waited up to about " + formatWait(metered) + "; estimated, since no server could watch"
	case metered > 0:
		return metered, "waited about " + formatWait(metered)
	case promoting > 0:
		return promoting, "waited about " + formatWait(promoting)
	case len(stops) > 0 && a.to.After(stops[0].At): // the shutdown comes before the event
		return a.to.Sub(stops[0].At), "waited at least " + formatWait(a.to.Sub(stops[0].At))
	}
	return 0, "wait not measured; only outages of 2s or more are timed"
}

func (a *account) isEstimated() bool { return slices.ContainsFunc(a.evidence, isEstimate) }

// lacksEnd reports whether an outage was announced, and no server has recorded its end.
func (a *account) lacksEnd() bool {
	return a.evidence.of(model.EventOutageBegan, model.EventOutageEnded).last().Kind == model.EventOutageBegan
}

func formatWait(d time.Duration) string {
	if d >= time.Minute {
		return d.Round(time.Second).String()
	}
	return fmt.Sprintf("%.1fs", d.Seconds())
}
