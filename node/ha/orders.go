package ha

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// decideMaintenance carries out what an operator asked for besides a change of leadership. It holds in every phase;
// an election that is under way is finished first.
func decideMaintenance(v View) Decision {
	l, r := v.Leadership, v.Request
	next := clone(l)
	var d Decision
	switch {
	case r.Pause != nil && *r.Pause == l.Paused:
		return Decision{Answer: model.Errorf(model.CodeConflict, "automatic failover is %s already", map[bool]string{true: "paused", false: "on"}[l.Paused])}
	case r.Pause != nil:
		next.Paused = *r.Pause
		if d = commit(v, next, model.SeverityInfo, "failover.resumed", "", "automatic failover is on again"); next.Paused {
			d = commit(v, next, model.SeverityWarning, "failover.paused", "", "automatic failover is paused: a leader that is lost is not replaced")
		}
	case r.Schedule.Task == "" && l.Scheduled == nil:
		return Decision{Answer: model.Errorf(model.CodeConflict, "nothing is scheduled")}
	case r.Schedule.Task == "":
		next.Scheduled = nil
		d = commit(v, next, model.SeverityInfo, "schedule.cancelled", "", "the %s of %s is cancelled", l.Scheduled.Task, l.Scheduled.At.UTC().Format(time.RFC3339))
	case l.Scheduled != nil && l.Scheduled.Task != r.Schedule.Task: // another time for the same takes its place
		return Decision{Answer: model.Errorf(model.CodeConflict, "a %s is scheduled for %s already", l.Scheduled.Task, l.Scheduled.At.UTC().Format(time.RFC3339)).
			WithHint("cancel it first: --cancel")}
	default:
		scheduled := *r.Schedule
		next.Scheduled = &scheduled
		text := fmt.Sprintf("a %s is scheduled for %s", scheduled.Task, scheduled.At.UTC().Format(time.RFC3339))
		if l.Scheduled != nil {
			text += ", no more for " + l.Scheduled.At.UTC().Format(time.RFC3339)
		}
		d = commit(v, next, model.SeverityInfo, "schedule.set", "", "%s", text)
	}
	d.Done = true
	return d
}

// recordOpening completes the history of a change of leadership when its leader serves: where the time went.
func recordOpening(v View, primary *Member) (Decision, bool) {
	l := v.Leadership
	at := len(l.History) - 1
	if at < 1 || l.History[at].Epoch != l.Epoch || l.History[at].Durations.Opening > 0 || !primary.inContact() || !primary.Report.Open || !primary.Report.Primary || primary.Report.Epoch != l.Epoch {
		return Decision{}, false
	}
	next := clone(l)
	durations := &next.History[at].Durations
	if planted.OrderByLateHistory.On() {
		next.History[at].State = model.TimelineSteady
	}
	durations.Opening = max(v.PhaseAge, time.Millisecond)
	var parts []string
	for _, part := range []struct {
		what string
		d    time.Duration
	}{{"noticed", durations.Detection}, {"recruited", durations.Election}, {"promoted", durations.Promotion}, {"opened", durations.Opening}} {
		if part.d > 0 {
			parts = append(parts, fmt.Sprintf("%s in %s", part.what, part.d.Round(10*time.Millisecond)))
		}
	}
	return commit(v, next, model.SeverityInfo, "leader.serves", primary.Incarnation, "%s serves after %s: %s", primary.Instance,
		durations.Total().Round(10*time.Millisecond), strings.Join(parts, ", ")), true
}
