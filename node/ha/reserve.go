package ha

import "github.com/pgctl/pgctl/model"

// foreignMember returns the member with the highest timeline above all allocated and reserved ones, or nil.
func foreignMember(v *View) (foreign *Member) {
	highest := highestKnownTimeline(&v.Leadership)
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
		return reserveArchivedTimeline(v)
	}
	next := clone(v.Leadership)
	next.ReservedTimeline = m.Report.End.Timeline
	return commit(v, next, model.SeverityInfo, model.EventTimelineReserved, m.Incarnation,
		"%s is on timeline %d, which pgctl did not create; no promotion will use that ID",
		m.Instance, next.ReservedTimeline), true
}

// reserveArchivedTimeline records a timeline that only a repository has, so that no failover needs to ask for it.
func reserveArchivedTimeline(v View) (d Decision, due bool) {
	var archived model.Timeline
	for i := range v.Members {
		if m := &v.Members[i]; m.hasReport() {
			archived = max(archived, m.Report.Archive.HighestTimeline)
		}
	}
	if archived <= highestKnownTimeline(&v.Leadership) {
		return d, false
	}

	next := clone(v.Leadership)
	next.ReservedTimeline = archived
	return commit(v, next, model.SeverityInfo, model.EventTimelineReserved, "",
		"the repository has timeline %d, which this cluster does not know; no promotion will use that ID",
		next.ReservedTimeline), true
}

// highestKnownTimeline returns the highest timeline that is allocated or reserved.
func highestKnownTimeline(l *model.Leadership) model.Timeline {
	highest := l.ReservedTimeline
	for _, record := range l.History {
		highest = max(highest, record.Timeline)
	}
	return highest
}
