package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const (
	eventStandbyImpaired = "standby.handicapped"
	// impairmentQuietPeriod is for how long a standby has to be without a handicap before the next one is an event: a backlog may come
	// and go with every batch.
	impairmentQuietPeriod = time.Minute
)

// impairment says why a standby would be a worse leader than another one with as much of the log, or "". version is the leader's.
func (m *Member) impairment(version string) string {
	switch r := &m.Report; {
	case r.SortsOtherwise:
		return "its host sorts text in another way than the one where the indexes were made"
	case m.backlog() != "" && m.Tags.Delay == 0:
		return m.backlog()
	case version != "" && r.Version != "" && r.Version != version:
		return "it has PostgreSQL " + r.Version + ", the leader " + version
	}
	return ""
}

// warnImpairments says so, once while it lasts: in a failover it is too late to do something about it.
func warnImpairments(d *Decision, v *View, primary *Member) {
	for i := range v.Members {
		m := &v.Members[i]
		if reason := m.impairment(primary.Report.Version); reason != "" && m != primary && m.inContact() && !m.ImpairmentWarned {
			d.Events = append(d.Events, event(*v, model.SeverityWarning, eventStandbyImpaired, m.Incarnation,
				"%s leads next only if nobody else has as much: %s", m.Instance, reason))
		}
	}
}

// withoutPaused leaves out standbys whose replay is paused, since they could follow no other leader; but only where the others
// protect commits as well. They do flush what they acknowledge, and a promotion ends the pause.
func withoutPaused(v *View, primary *Member, incarnations []model.Incarnation) []model.Incarnation {
	paused := func(incarnation model.Incarnation) bool { return v.member(incarnation).Report.Paused }
	if !slices.ContainsFunc(incarnations, paused) {
		return incarnations
	}
	others := slices.DeleteFunc(slices.Clone(incarnations), paused)
	if len(others) < v.Declared.Acks || v.Declared.Across && len(v.remote(primary, others)) < v.Declared.Acks {
		return incarnations
	}
	return others
}
