package ha

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Answers is what the agent of a leader remembers of its members. Their receivers answer every second, also when
// nothing is written; a WAL sender takes five to notice that they do not.
type Answers struct {
	last       map[model.Incarnation]reply
	observedAt time.Duration // on the agent's clock
	quorum     reply         // of the one with whom so many had answered that a commit could return
}

// reply is the last one that was noticed. It came between two looks, which may be far apart: a host can stand still.
type reply struct {
	timestamp        int64 // by the member's clock: only that it is another one counts
	earliest, latest time.Duration
}

// Missing is for how long no members have acknowledged commits of this leader, or could have, at least and at most,
// as far as the senders show that a look found now. Under a rule of nobody that says nothing.
func (a *Answers) Missing(v *InstanceView, senders []Sender, now time.Duration) (least, most time.Duration) {
	if a.last == nil {
		a.last, a.quorum = map[model.Incarnation]reply{}, reply{latest: now} // it may be long ago: this agent has just begun
	}
	epoch := v.Leadership.Epoch
	if v.Leadership.Phase == model.Recruiting {
		epoch = v.Leadership.SteadyEpoch // who has not pledged yet goes on acknowledging
	}
	for _, s := range senders {
		if s.Epoch == epoch && s.Streaming && s.Replied != a.last[s.Incarnation].timestamp {
			a.last[s.Incarnation] = reply{s.Replied, a.observedAt, now}
		}
	}
	a.observedAt = now
	rule := v.Leadership.EffectiveRule()
	var heard []reply
	for _, incarnation := range rule.Standbys {
		heard = append(heard, a.last[incarnation])
	}
	slices.SortFunc(heard, func(a, b reply) int { return cmp.Compare(a.latest, b.latest) })
	if n := len(heard) - rule.Acks; rule.Primary == v.Self.Incarnation && rule.Acks > 0 && n >= 0 && heard[n].latest > a.quorum.latest {
		a.quorum = heard[n]
	}
	return now - a.quorum.latest, now - a.quorum.earliest
}
