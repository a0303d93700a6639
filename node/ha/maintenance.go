package ha

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// decideMaintenance handles pause, resume and scheduling requests. They are accepted in every phase and do
// not interrupt an election in progress.
func decideMaintenance(v View) Decision {
	l, r := v.Leadership, v.Request
	next := clone(l)
	var d Decision
	switch {
	case r.Pause != nil && *r.Pause == l.Paused:
		state := "enabled"
		if l.Paused {
			state = "paused"
		}
		return Decision{Rejection: model.Errorf(model.CodeConflict, "automatic failover is already %s", state)}
	case r.Pause != nil:
		next.Paused = *r.Pause
		if d = commit(v, next, model.SeverityInfo, model.EventFailoverResumed,
			"", "automatic failover resumed"); next.Paused {
			d = commit(v, next, model.SeverityWarning, model.EventFailoverPaused, "",
				"automatic failover is paused: a failed primary will not be replaced")
		}
	case r.Schedule.Task == "" && l.Scheduled == nil:
		return Decision{Rejection: model.Errorf(model.CodeConflict, "nothing is scheduled")}
	case r.Schedule.Task == "":
		next.Scheduled = nil
		d = commit(v, next, model.SeverityInfo, model.EventScheduleCancelled, "",
			"cancelled the %s scheduled for %s", l.Scheduled.Task, l.Scheduled.At.UTC().Format(time.RFC3339))
	case l.Scheduled != nil && l.Scheduled.Task != r.Schedule.Task: // the same task may be rescheduled
		return Decision{Rejection: model.Errorf(model.CodeConflict,
			"a %s is already scheduled for %s", l.Scheduled.Task, l.Scheduled.At.UTC().Format(time.RFC3339)).
			WithHint("cancel it first with --cancel")}
	default:
		scheduled := *r.Schedule
		next.Scheduled = &scheduled
		text := fmt.Sprintf("a %s is scheduled for %s", scheduled.Task, scheduled.At.UTC().Format(time.RFC3339))
		if l.Scheduled != nil {
			text += " instead of " + l.Scheduled.At.UTC().Format(time.RFC3339)
		}
		d = commit(v, next, model.SeverityInfo, model.EventScheduleSet, "", "%s", text)
	}
	d.Accepted = true
	return d
}

// unaccounted returns the part of the outage that the durations measured so far do not cover. Those come from ages
// that restart with every failed attempt, change of Raft leader and pause of the controller. A small difference is
// ignored, because the last report of a writable primary precedes the outage by up to a heartbeat.
func unaccounted(v *View, measured time.Duration) time.Duration {
	if missing := v.Outage - measured; missing > 2*HeartbeatInterval {
		return missing
	}
	return 0
}

// durationsSoFar returns those of the change of primary whose election is running.
func durationsSoFar(v *View) model.FailoverDurations {
	l := &v.Leadership
	d := model.FailoverDurations{Detection: l.DetectionTime, BeforeRequest: l.BeforeRequest, Election: v.PhaseAge}
	if l.Switchover != nil {
		d.Election = max(d.Election-l.Switchover.ElectionAge, 0)
	}
	d.Election += unaccounted(v, d.Total())
	return d
}

// noteManualRequest keeps the time until now from counting for the election that an operator has just asked for.
func noteManualRequest(v *View, next *model.Leadership) {
	d := durationsSoFar(v)
	next.BeforeRequest = d.BeforeRequest + d.Election
	if next.Epoch == v.Leadership.Epoch { // so the age of the phase goes on
		next.Switchover.ElectionAge = v.PhaseAge
	}
}

// recordOpening completes the failover durations in the timeline history once the new primary has opened.
func recordOpening(v View, primary *Member) (Decision, bool) {
	l := v.Leadership
	at := len(l.History) - 1
	if at < 1 || l.History[at].Epoch != l.Epoch || l.History[at].Durations.Opening > 0 || !primary.inContact() ||
		!primary.Report.AdmitsClients() || !primary.Report.Primary || primary.Report.Epoch != l.Epoch {
		return Decision{}, false
	}
	next := clone(l)
	durations := &next.History[at].Durations
	durations.Opening = max(v.PhaseAge, time.Millisecond)
	var parts []string
	for _, part := range []struct {
		what string
		d    time.Duration
	}{
		{"detection", durations.Detection},
		{"before the request", durations.BeforeRequest},
		{"election", durations.Election},
		{"promotion", durations.Promotion},
		{"opening", durations.Opening},
	} {
		if part.d > 0 {
			parts = append(parts, fmt.Sprintf("%s %s", part.what, part.d.Round(10*time.Millisecond)))
		}
	}
	return commit(v, next, model.SeverityInfo, model.EventPrimaryServing, primary.Incarnation,
		"%s has taken over in %s: %s", primary.Instance,
		durations.Total().Round(10*time.Millisecond), strings.Join(parts, ", ")), true
}
