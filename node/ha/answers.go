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
	last   map[model.Incarnation]answer
	looked time.Duration // on the agent's clock
	enough answer        // of the one with whom so many had answered that a commit could return
}

// answer is the last one that was noticed. It came between two looks, which may be far apart: a host can stand still.
type answer struct {
	stamp     int64 // by the member's clock: only that it is another one counts
	after, by time.Duration
}

// Missing is for how long no members have acknowledged commits of this leader, or could have, at least and at most,
// as far as the senders show that a look found now. Under a rule of nobody that says nothing.
func (a *Answers) Missing(v *InstanceView, senders []Sender, now time.Duration) (least, most time.Duration) {
	if a.last == nil {
		a.last, a.enough = map[model.Incarnation]answer{}, answer{by: now} // it may be long ago: this agent has just begun
	}
	epoch := v.Leadership.Epoch
	if v.Leadership.Phase == model.Recruiting {
		epoch = v.Leadership.SteadyEpoch // who has not pledged yet goes on acknowledging
	}
	for _, s := range senders {
		if s.Epoch == epoch && s.Streaming && s.Replied != a.last[s.Incarnation].stamp {
			a.last[s.Incarnation] = answer{s.Replied, a.looked, now}
		}
	}
	a.looked = now
	rule := v.Leadership.EffectiveRule()
	var heard []answer
	for _, incarnation := range rule.Standbys {
		heard = append(heard, a.last[incarnation])
	}
	slices.SortFunc(heard, func(a, b answer) int { return cmp.Compare(a.by, b.by) })
	if n := len(heard) - rule.Acks; rule.Primary == v.Self.Incarnation && rule.Acks > 0 && n >= 0 && heard[n].by > a.enough.by {
		a.enough = heard[n]
	}
	return now - a.enough.by, now - a.enough.after
}
