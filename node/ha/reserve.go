package ha

import "github.com/pgctl/pgctl/model"

// foreignMember returns the member with the highest timeline above all allocated and reserved ones, or nil.
func foreignMember(v *View) (foreign *Member) {
	highest := v.Leadership.ReservedTimeline
	for _, record := range v.Leadership.History {
		highest = max(highest, record.Timeline)
	}
	for i := range v.Members {
		if m := &v.Members[i]; m.Report.End.Timeline > highest && m.Report.SystemID == v.Leadership.SystemID {
			highest, foreign = m.Report.End.Timeline, m
		}
	}
	return foreign
}

// reserveTimeline records the timeline of a promotion outside pgctl. The rewind erases it from the member's reports,
// but its WAL and history file may live on in a backup or on an external standby.
func reserveTimeline(v View) (d Decision, due bool) {
	m := foreignMember(&v)
	if m == nil {
		return d, false
	}
	next := clone(v.Leadership)
	next.ReservedTimeline = m.Report.End.Timeline
	return commit(v, next, model.SeverityInfo, model.EventTimelineReserved, m.Incarnation,
		"%s is on timeline %d, which pgctl did not create; no promotion will use that ID",
		m.Instance, next.ReservedTimeline), true
}
