package ha

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// ReplyTracker tracks when a primary's standbys last replied. WAL receivers reply every second even when
// idle, so this detects a partition well before the WAL senders time out after five. The zero value is ready
// to use.
type ReplyTracker struct {
	last       map[model.Incarnation]reply
	observedAt time.Duration // agent's clock at the last query
	quorum     reply         // the latest reply that completed a quorum
}

// reply bounds the arrival time of a standby's last reply by the observations before and after it. They can
// be far apart if the host was paused.
type reply struct {
	timestamp        int64 // WALSender.ReplyTime
	earliest, latest time.Duration
}

// Update records the WAL senders observed at time now. It returns a lower and an upper bound on the time
// since enough standbys to complete a commit last replied. The result is meaningless if the sync rule
// requires no acknowledgements.
func (a *ReplyTracker) Update(v *InstanceView, o *Observation, now time.Duration) (least, most time.Duration) {
	if a.last == nil {
		a.last, a.quorum = map[model.Incarnation]reply{}, reply{latest: now} // earlier replies are unknown
	}
	epoch := v.Leadership.Epoch
	if v.Leadership.Phase == model.Recruiting {
		epoch = v.Leadership.SteadyEpoch // standbys acknowledge under the old epoch until they promise
	}
	for _, s := range o.Senders {
		if s.Epoch == epoch && s.Streaming && s.ReplyTime != a.last[s.Incarnation].timestamp {
			a.last[s.Incarnation] = reply{s.ReplyTime, a.observedAt, now}
		}
	}
	if !o.Reused { // otherwise, a reply that the next query finds may have arrived before now
		a.observedAt = now
	}
	rule := v.Leadership.EffectiveRule()
	var replies []reply
	for _, incarnation := range rule.Standbys {
		replies = append(replies, a.last[incarnation])
	}
	slices.SortFunc(replies, func(a, b reply) int { return cmp.Compare(a.latest, b.latest) })
	n := len(replies) - rule.Acks
	if rule.Primary == v.Self.Incarnation && rule.Acks > 0 && n >= 0 && replies[n].latest > a.quorum.latest {
		a.quorum = replies[n]
	}
	return now - a.quorum.latest, now - a.quorum.earliest
}
