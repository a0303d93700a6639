package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	cascadeTimeout = 10 * time.Second // without WAL from an apparently healthy upstream standby
	cascadeRetry   = time.Minute      // how long to stream from the primary instead
)

// CascadeTracker decides when a cascading standby (replicateFrom) falls back to streaming from the primary.
// The zero value is ready to use.
type CascadeTracker struct {
	lastOK       time.Duration // when the instance was last not stuck waiting for the upstream standby
	retryAt      time.Duration // the upstream standby is bypassed until then
	wasReceiving bool          // at the previous observation
}

// Usable reports whether the instance should stream from the given standby instead of the primary, v.Source;
// now is the agent's clock. A standby that streams is not necessarily usable: its daemon may be down and
// unable to create our replication slot.
func (c *CascadeTracker) Usable(
	v *InstanceView, incarnation model.Incarnation, address string, now time.Duration,
) bool {
	s := &v.Postgres
	receives := s.Receiver != "" && s.UpstreamAddress == address
	healthy := receives || slices.Contains(v.Source.Streaming, incarnation)
	switch {
	case c.lastOK == 0 || !healthy || s.UpstreamAddress != address || receives && c.wasReceiving:
		// A receiver counts only if seen twice, because a rejected one also appears briefly.
		c.lastOK = now
	case (s.ReplayDone || s.WALWait > 0) && now-c.lastOK > cascadeTimeout:
		c.retryAt = now + cascadeRetry
	}
	c.wasReceiving = receives
	// A rewound instance cannot change its upstream before it is consistent, so it always uses the primary.
	return healthy && now >= c.retryAt && v.Local.RewindEpoch == 0
}
