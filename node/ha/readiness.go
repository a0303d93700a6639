package ha

import (
	"slices"
	"strings"
)

// Like Report.PortError, readiness only decides between moves that are safe anyway. An unready member is promoted if no
// other has its commits, or if it is the only candidate.

// judgeReadiness sets Member.Unready and Member.Strands.
func (v *View) judgeReadiness() {
	for i := range v.Members {
		m := &v.Members[i]
		m.Unready = ""
		m.Strands = 0
		if !m.hasReport() {
			continue
		}

		m.Unready = v.obstacleOf(m)
		for k := range v.Members {
			if other := &v.Members[k]; other != m && other.Report.Readiness.FollowError(m.Incarnation) != "" {
				m.Strands++
			}
		}
	}
}

// ignoringReadiness returns a copy of v in which all members are ready.
func ignoringReadiness(v View) View {
	v.Members = slices.Clone(v.Members)
	for i := range v.Members {
		v.Members[i].Unready = ""
		v.Members[i].Strands = 0
	}
	return v
}

// obstacleOf returns Member.Unready.
func (v *View) obstacleOf(m *Member) string {
	switch r := &m.Report.Readiness; {
	case m.HostStatus.LinkIsFaulty():
		return m.HostStatus.DescribeLink(m.Host)
	case r.PromotionError != "":
		return "it could not be promoted: " + r.PromotionError
	case r.StartError != "":
		return "it could not start again: " + r.StartError
	}

	if lacked := v.LackedRoutes(m); len(lacked) > 0 {
		return "its host has no route to the clients in " + strings.Join(lacked, ", ")
	}
	return ""
}

// LackedRoutes returns the client networks that m's host cannot reach, although that of a possible primary can.
func (v *View) LackedRoutes(m *Member) []string {
	for i := range v.Members {
		other := &v.Members[i]
		lacked := m.Report.Readiness.RoutesLackedAgainst(&other.Report.Readiness)
		if len(lacked) > 0 && other.hasReport() && other.Tags.Promotable() {
			return lacked
		}
	}
	return nil
}

// ReadinessBlocker returns why m is not ready to be the target of a switchover, or "".
func (v *View) ReadinessBlocker(m *Member) string {
	switch {
	case v.Request != nil && slices.Contains(v.Request.Unconfirmed, m.Incarnation):
		return "its host has not confirmed that it is ready"
	case m.Unready != "":
		return m.Unready
	case m.Strands > 0 && m.Strands == len(v.Members)-1:
		return "no other instance could replicate from it"
	}
	return ""
}
