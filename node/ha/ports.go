package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Report.PortError only decides between moves that are safe anyway. It can be wrong, if all checkers are at fault, so
// an instance that has one is still promoted if no other can be.

const (
	primaryPortInterval = 2 * time.Second
	standbyPortInterval = 3 * primaryPortInterval
	// maxPortAborts is how often a candidate is abandoned for its port, in case that it keeps being elected.
	maxPortAborts = 2
)

// PortProbeInterval returns the time between two probes of an instance's port. failing is true if the last one failed.
func PortProbeInterval(l *model.Leadership, self model.Incarnation, failing bool) time.Duration {
	switch {
	case l.Phase == model.Recruiting || l.Phase == model.Promoting, l.Primary == self && failing:
		return CheckInterval
	case l.Primary == self || failing:
		return primaryPortInterval
	}
	return standbyPortInterval
}

// portBlocked reports whether other hosts cannot open a connection to m.
func (m *Member) portBlocked() bool { return m.Report.PortError != "" }

// runningStandbys returns the members other than primary that could promise at once, and those of them that could be
// promoted and then be connected to.
func runningStandbys(v *View, primary *Member) (running IncarnationSet, candidates []*Member) {
	running = IncarnationSet{}
	for i := range v.Members {
		m := &v.Members[i]
		if m == primary || !m.inContact() || m.Report.State != Running || m.Report.Primary || v.lost(m) {
			continue
		}

		running[m.Incarnation] = true
		if m.promotionBlocker() == "" && !m.portBlocked() {
			candidates = append(candidates, m)
		}
	}
	return running, candidates
}

// blockedAndReplaceable reports whether the port of m is blocked, and the other members have every acknowledged commit
// and a better candidate.
func blockedAndReplaceable(v *View, m *Member) bool {
	return m.portBlocked() && replaceable(v, m)
}

// replaceable reports whether the members other than m have every acknowledged commit, and a candidate.
func replaceable(v *View, m *Member) bool {
	running, candidates := runningStandbys(v, m)
	return len(candidates) > 0 && hasElectionQuorum(&v.Leadership, running)
}

// cutOffByFirewall reports whether the primary should be replaced because too few standbys stream for a commit, and no
// more can connect. If it went on alone instead, no standby could take over later.
//
// A primary that can commit stays, since a flood of clients also makes probes fail, and would follow it. So does one
// with a pending rule, as after an election that has failed to replace it.
func cutOffByFirewall(v *View, primary *Member) bool {
	l := &v.Leadership
	if l.Paused || l.NextRule != nil || primary.Report.State != Running || !blockedAndReplaceable(v, primary) {
		return false
	}

	streaming := 0
	for _, incarnation := range l.Rule.Standbys {
		if _, ok := v.sender(primary, incarnation); ok {
			streaming++
		}
	}
	return streaming < l.Rule.Acks
}

// abandonForPort reports whether the port of the elected member is blocked, and another election would choose a better
// one. No member can fetch WAL from it, so the others must be a quorum, or one of them must have all its WAL.
func abandonForPort(v *View, elected *Member) bool {
	l := &v.Leadership
	forced := l.Switchover != nil && l.Switchover.Lossy
	if !elected.portBlocked() || forced || failedPromotions(l, elected.Incarnation) >= maxPortAborts {
		return false
	}
	if blockedAndReplaceable(v, elected) {
		return true
	}

	running, candidates := runningStandbys(v, elected)
	running[elected.Incarnation] = true
	end := Rank(l, elected.position(), elected.Report.Parent)
	hasAllWAL := func(m *Member) bool { return Rank(l, m.position(), m.Report.Parent).Compare(end) >= 0 }
	return end.Known() && slices.ContainsFunc(candidates, hasAllWAL) &&
		(l.Mode == model.Lease || hasElectionQuorum(l, running))
}
