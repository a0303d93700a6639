package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const (
	cascadeTimeout = 10 * time.Second // nothing streams from a standby that is said to be well
	cascadeRetry   = time.Minute      // then the leader is followed for so long
)

// Cascade is what an agent remembers of the standby from which its instance is declared to stream.
type Cascade struct {
	lastOK       time.Duration // on the agent's clock: when its instance last did not wait for that standby in vain
	retryAt      time.Duration // until then
	wasReceiving bool          // at the last look
}

// Usable says whether the standby of that life and address is to be streamed from now, and not the leader, which is v.Source.
// That it streams itself is not enough: only its own daemon makes a slot there, and may be gone.
func (c *Cascade) Usable(v *InstanceView, incarnation model.Incarnation, address string, now time.Duration) bool {
	s := &v.Server
	receives := s.Receiver != "" && s.Address == address
	healthy := receives || slices.Contains(v.Source.Streaming, incarnation)
	switch {
	case c.lastOK == 0 || !healthy || s.Address != address || receives && c.wasReceiving: // a receiver that is refused is seen at times
		c.lastOK = now
	case (s.AtEnd || s.Starved > 0) && now-c.lastOK > cascadeTimeout:
		c.retryAt = now + cascadeRetry
	}
	c.wasReceiving = receives
	return healthy && now >= c.retryAt && v.Local.Rewinding == 0 // one that was rewound cannot turn elsewhere before it has got log
}
