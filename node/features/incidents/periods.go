package incidents

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

const (
	// reportDelay is about how long after a fault, or after the end of an outage, its event is recorded.
	reportDelay = time.Second
	// aftermath is how long events still belong to an incident. It covers the rebuilding of a lost host's instances.
	aftermath = 15 * time.Minute
)

// facts is all that is known about one cluster.
type facts struct {
	now        time.Time
	events     log
	leadership model.Leadership
	records    []model.TimelineRecord // including those of replaced data
	instances  []model.Instance       // likewise
	data       model.Data
	status     api.ClusterStatus
	live       []api.LiveStatus
	problems   health.Catalog
	operations []model.Operation  // oldest first
	audit      []model.AuditEntry // of this cluster, oldest first; empty on an agent
}

// log is a list of events, oldest first.
type log []model.Event

func (l log) where(keep func(model.Event) bool) (kept log) {
	for _, e := range l {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

func (l log) of(kinds ...model.EventKind) log {
	return l.where(func(e model.Event) bool { return slices.Contains(kinds, e.Kind) })
}

func (l log) between(from, to time.Time) log {
	return l.where(func(e model.Event) bool { return !e.At.Before(from) && !e.At.After(to) })
}

func (l log) has(kinds ...model.EventKind) bool { return len(l.of(kinds...)) > 0 }

// first returns the zero event for an empty log, as does last.
func (l log) first() model.Event { return l[:min(1, len(l))].last() }

func (l log) last() model.Event {
	if len(l) == 0 {
		return model.Event{}
	}
	return l[len(l)-1]
}

// period is a time in which writes were interrupted, with the evidence for that. Elections, the outage meter and the
// agents each see a part of an incident, and report it in no fixed order. What overlaps in time is one incident.
type period struct {
	from, to   time.Time
	evidence   log
	promotions []model.TimelineRecord // that succeeded
	ongoing    bool
}

// periods returns one for each incident, oldest first.
func (f *facts) periods() (merged []period) {
	all := slices.Concat(f.elections(), f.timelines(), f.faults(), f.plannedStops(), f.currentOutage())
	slices.SortStableFunc(all, func(a, b period) int { return a.from.Compare(b.from) })

	for _, p := range all {
		if len(merged) == 0 || p.from.After(merged[len(merged)-1].to) {
			merged = append(merged, p)
			continue
		}

		last := &merged[len(merged)-1]
		if p.to.After(last.to) {
			last.to = p.to
		}
		last.evidence = append(last.evidence, p.evidence...)
		last.promotions = append(last.promotions, p.promotions...)
		last.ongoing = last.ongoing || p.ongoing
	}

	for _, p := range merged {
		slices.SortStableFunc(p.evidence, func(a, b model.Event) int { return a.At.Compare(b.At) })
	}
	return merged
}

// electionStarts are the kinds of events that begin an election or a switchover, or turn the latter into the former.
var electionStarts = []model.EventKind{
	model.EventPrimaryFailed, model.EventFailoverManual, model.EventSwitchoverStarted, model.EventSwitchoverFailed,
	model.EventPrimarySlow, model.EventPrimaryStopped, model.EventComparisonStarted,
}

// elections returns the periods from the deposing of a primary until there was one again.
func (f *facts) elections() (all []period) {
	var open log
	for _, e := range f.events {
		if slices.Contains(electionStarts, e.Kind) {
			open = append(open, e)
		}
		switch e.Kind {
		case model.EventPrimarySteady, model.EventPrimaryResumed, model.EventPrimaryVerified, model.EventRestoreReplaced,
			model.EventClusterCreated:
			if len(open) > 0 {
				all = append(all, period{from: open[0].At, to: e.At, evidence: append(open, e)})
				open = nil
			}
		}
	}
	if len(open) == 0 {
		return all
	}

	p := period{from: open[0].At, to: open.last().At, evidence: open}
	if !f.leadership.Phase.Stable() && f.status.Health != api.LevelStopped {
		p.to = f.now
		p.ongoing = true
	}
	return append(all, p)
}

// timelines returns the periods of the timeline records, which outlast the events.
func (f *facts) timelines() (all []period) {
	var previous model.Epoch // 0 for a timeline that a standby cluster has inherited, and so had no clients that wrote
	for _, r := range f.records {
		if r.State != model.TimelineSteady {
			continue
		}

		d := r.Durations
		untilChosen := d.Detection + d.BeforeRequest + d.Election
		replacesPrimary := previous > 0 && untilChosen > 0
		previous = r.Epoch
		if !replacesPrimary {
			continue
		}

		from := r.At.Add(-untilChosen)
		all = append(all, period{from: from, to: from.Add(d.Total()), promotions: []model.TimelineRecord{r}})
	}
	return all
}

// faults returns the periods that the outage meter and the primary's agent have reported, and the restarts in place.
func (f *facts) faults() (all []period) {
	for _, e := range f.events {
		p := period{from: e.At, to: e.At, evidence: log{e}}
		switch {
		case e.Kind == model.EventOutageBegan && e.Host == "": // an agent cannot omit its host
			p.from = e.At.Add(-announceAfter)
		case isEstimate(e):
			p.from = e.Details.EstimatedFrom
			p.to = p.from.Add(time.Duration(e.OutageMs) * time.Millisecond)
		case e.Kind == model.EventOutageEnded && e.Host == "":
			p.to = e.At.Add(-reportDelay)
			p.from = p.to.Add(-time.Duration(e.OutageMs) * time.Millisecond)
		case f.isRestartOfPrimary(e):
			p.to = e.At.Add(reportDelay)
		case f.isFaultOfPrimary(e):
			p.from = e.At.Add(-reportDelay)
			p.to = e.At.Add(reportDelay)
		default:
			continue
		}
		all = append(all, p)
	}
	return all
}

func (f *facts) isFaultOfPrimary(e model.Event) bool {
	if e.Kind == model.EventDiskFull {
		return e.Severity == model.SeverityError
	}
	return (e.Kind == model.EventInstanceCrashed || e.Kind == model.EventMemoryExhausted) &&
		e.Instance == f.primaryAt(e.At)
}

// isRestartOfPrimary reports whether e is the order to restart the primary in place.
func (f *facts) isRestartOfPrimary(e model.Event) bool {
	return e.Kind == model.EventInstanceRestart && e.Instance == f.primaryAt(e.At)
}

// currentOutage returns a period if the cluster is down. It may have no event, as without a Raft quorum.
func (f *facts) currentOutage() []period {
	if f.status.Health != api.LevelDown || !f.leadership.Serving || f.leadership.Phase == model.Following {
		return nil
	}

	p := period{from: f.now, to: f.now, ongoing: true}
	last := f.events.of(model.EventOutageBegan, model.EventOutageEnded, model.EventPrimaryServing,
		model.EventClusterOpened).last()
	recent := f.events.between(f.now.Add(-announceAfter), f.now).where(func(e model.Event) bool {
		return e.At.After(last.At) && (e.Kind == model.EventPrimarySteady || f.isFaultOfPrimary(e))
	})
	if last.Kind == model.EventOutageBegan {
		p.from = last.At
	} else if len(recent) > 0 {
		p.from = recent[0].At
	}
	return []period{p}
}

// primaryAt returns the name of the last primary before t, or "".
func (f *facts) primaryAt(t time.Time) string {
	var latest model.TimelineRecord
	for _, r := range f.records {
		if r.State == model.TimelineSteady && r.At.Before(t) && !r.At.Before(latest.At) {
			latest = r
		}
	}

	for _, e := range slices.Backward(f.events) { // an undo changes the primary without a record
		if (e.Kind == model.EventRuleConfirmed || e.Kind == model.EventPrimaryResumed) && e.At.After(latest.At) &&
			e.At.Before(t) {
			return e.Instance
		}
	}
	return f.nameOf(latest)
}

// nameOf returns the name of the primary of a timeline, or "".
func (f *facts) nameOf(r model.TimelineRecord) string {
	for _, i := range f.instances {
		if i.Incarnation == r.Primary {
			return i.Name
		}
	}
	inEpoch := func(e model.Event) bool { return e.Epoch == r.Epoch }
	return f.events.of(model.EventPrimaryElected, model.EventClusterCreated).where(inEpoch).last().Instance
}
