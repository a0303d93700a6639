package ha

import (
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// DetectMemory is how long what was learned about a host's silences stands before it is halved.
const DetectMemory = 24 * time.Hour

// Learn is what silence means failure of a host after one that ended by itself; m is an instance there. One that
// leads was left alone, since nobody noticed or nobody else could have led: more patience would spare it, unless
// its members vouched for it, which they will do again. One that led is a false failover if its members answered
// it until they were taken from it. Whoever was cut off from them, or stood still, was replaced rightly.
func Learn(v *View, m *Member, silence time.Duration) (_ time.Duration, falseFailover bool) {
	l, r, timeout := &v.Leadership, &m.Report, max(m.Detect, DetectLeast)
	isPrimary, moved := l.Phase == model.Steady && l.Primary == m.Incarnation, l.Primary != "" && l.Primary != m.Incarnation
	falseFailover = moved && m.inContact() && r.Primary && r.Open && r.State == Running && silence-r.Unacked > timeout/2
	if probes, _ := mergeProbes(v, m); falseFailover || isPrimary && !probes.Progress {
		return min(max(timeout, silence*3/2), DetectMost), falseFailover
	}
	return timeout, false
}

// Forget is what is left of that a day later.
func Forget(timeout time.Duration) time.Duration { return max(timeout/2, DetectLeast) }

// Silences are those that ended by themselves since the last call, the longest of each host, in punctual time.
func (h *Hearing) Silences() map[string]time.Duration {
	var ended map[string]time.Duration
	for name, host := range h.hosts {
		if host.Ended > 0 {
			if ended == nil {
				ended = map[string]time.Duration{}
			}
			ended[name], host.Ended = host.Ended, 0
		}
	}
	return ended
}
