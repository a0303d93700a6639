package budget

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// urgency is the class of the pollers that share a rate.
type urgency int

const (
	calm       urgency = iota // they have their own, lower rate
	suspicious                // they watch something unusual, or have been waiting for a while
	hurried                   // they expect a change within a tick, and have just seen one
)

// Each poller adds this much to the interval of the others of its class, divided by the number of cores. An observation
// costs about 1 ms.
const (
	hurriedSpacing    = 20 * time.Millisecond
	suspiciousSpacing = 100 * time.Millisecond
)

// hurryTime is how long a poller stays hurried without news. It may be waiting for another host indefinitely.
const hurryTime = 2 * time.Second

// A Poller is one agent's share in the observations of its host. Only that agent may use it. The zero value is calm.
type Poller struct {
	urgency urgency
	newsAt  time.Duration
}

// NoteNews records that the instance or its cluster has changed at now.
func (p *Poller) NoteNews(now time.Duration) { p.newsAt = now }

// Hurried reports whether the last call of Space has found that the instance is about to change.
func (p *Poller) Hurried() bool { return p.urgency == hurried }

// Space returns the time until the next observation of an instance with the given pace, which is at least wanted. The
// instances that are not calm share a fixed rate, until each is observed as rarely as a calm one. So suspicion decides
// which instance is observed next, but not how many are. An agent that ends must call Space with ha.Stopped.
func (b *Budget) Space(p *Poller, pace ha.Pace, wanted time.Duration) time.Duration {
	now := calm
	spacing := time.Duration(0)
	switch {
	case pace != ha.Suspicious:
	case wanted < ha.TickInterval && b.clock()-p.newsAt < hurryTime:
		now = hurried
		spacing = b.Relax(hurriedSpacing)
	default:
		now = suspicious
		spacing = b.Stretch(suspiciousSpacing)
	}

	b.mu.Lock()
	if p.urgency != calm {
		b.pollers[p.urgency]--
	}
	others := b.pollers[now]
	if now != calm {
		b.pollers[now]++
	}
	b.mu.Unlock()
	p.urgency = now

	share := time.Duration(others) * spacing / time.Duration(b.cores)
	if share > ha.HeartbeatInterval { // so that the observations share the wakeups of the heartbeats
		share = (share + ha.HeartbeatInterval - 1).Truncate(ha.HeartbeatInterval)
	}
	return max(wanted, min(share, ha.CalmInterval))
}
