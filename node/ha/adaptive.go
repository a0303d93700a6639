package ha

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// DetectionHalfLife is the interval at which a raised detection timeout is halved.
const DetectionHalfLife = 24 * time.Hour

// AdaptDetectionTimeout returns the detection timeout for m's host after it has recovered from a heartbeat
// gap of length silence, and whether the gap caused an unnecessary failover.
//
// The timeout grows to 1.5 times the gap, up to MaxDetectionTimeout, in two cases. Either m is still the
// primary although no probe saw it working, so the next such gap could depose it. Or m was replaced although
// its standbys kept replying to it. A primary that was paused or partitioned from its standbys was replaced
// correctly and changes nothing.
func AdaptDetectionTimeout(v *View, m *Member, silence time.Duration) (_ time.Duration, falseFailover bool) {
	l, r, timeout := &v.Leadership, &m.Report, max(m.DetectionTimeout, MinDetectionTimeout)
	isPrimary := l.Phase == model.Steady && l.Primary == m.Incarnation
	moved := l.Primary != "" && l.Primary != m.Incarnation
	falseFailover = moved && m.inContact() && r.Primary && r.Open && r.State == Running &&
		silence-r.UnackedFor > timeout/2
	if probes, _ := mergeProbes(v, m); falseFailover || isPrimary && !probes.Progress {
		return min(max(timeout, silence*3/2), MaxDetectionTimeout), falseFailover
	}
	return timeout, false
}

// DecayDetectionTimeout returns what remains of timeout after one DetectionHalfLife.
func DecayDetectionTimeout(timeout time.Duration) time.Duration {
	return max(timeout/2, MinDetectionTimeout)
}

// TakeGaps returns, by host, the longest heartbeat gap that has ended since the previous call.
func (h *HeartbeatTracker) TakeGaps() map[string]time.Duration {
	var ended map[string]time.Duration
	for name, host := range h.hosts {
		if host.Gap > 0 {
			if ended == nil {
				ended = map[string]time.Duration{}
			}
			ended[name], host.Gap = host.Gap, 0
		}
	}
	return ended
}
