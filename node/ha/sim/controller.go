package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// controller is what runs on the server that believes to lead: as node's, it makes a View, decides,
// checks, and proposes.
type controller struct {
	term     uint64 // the daemon's generation, and how often it was elected
	memory   *ha.Memory
	started  time.Duration // punctual
	granted  time.Duration // punctual: the last lease
	busy     bool
	proposal proposal
	request  *ha.Request
	asked    time.Duration // when the request came
	waiting  string        // as it was told
	last     string        // why the last decision was none
}

// lead makes a server believe that it leads.
func (x *host) lead(now time.Duration) {
	x.leads = true
	x.hearing.Decide()
	term := x.controller.term + 1
	x.controller = controller{term: term, memory: ha.NewMemory(x.hearing.Punctual()), started: x.hearing.Punctual()}
}

// The reasons for a look.
const (
	tickRegular = 0
	tickFailed  = 1 // a proposal is known to have failed
	tickNews    = 2
)

func (w *World) onTick(s int, why int32, mark uint64) {
	x := &w.hosts[s]
	if why == tickRegular {
		if mark != x.generation {
			return
		}
		w.after(ha.Tick, evTick, s, tickRegular, mark)
		x.hearing.Tick(w.clock(s))
		if x.hearing.Every = ha.Heartbeat; x.leads { // as node's observer, which others than the leader wake less often
			x.hearing.Every = ha.Tick
		}
	} else if mark != x.controller.term {
		return
	}
	c := &x.controller
	if why == tickFailed {
		c.busy = false
	}
	if !x.leads || c.busy {
		return
	}
	if c.request != nil && w.now-c.asked > 15*time.Second {
		c.request = nil
	}
	w.consider(s)
}

// consider is one decision.
func (w *World) consider(s int) {
	x := &w.hosts[s]
	c := &x.controller
	now := w.current(s)
	v := ha.View{
		Declared:   ha.Declared{Acks: w.declaredAcks(now), Strict: w.Strict, Across: w.Across, Instances: w.Instances, ReadFencing: w.Fenced, Mode: w.mode()},
		Leadership: now.leadership, Request: c.request, LeaseAge: x.hearing.Punctual() - max(c.granted, c.started),
		Members: slices.Grow(w.seen[:0], len(now.instances))[:len(now.instances)],
	}
	w.seen = v.Members
	for i, instance := range now.instances {
		report, age := x.hearing.Report(instance.Host, instance.Name, c.started)
		v.Members[i] = ha.Member{Instance: instance.Name, Host: instance.Host, Incarnation: instance.Incarnation, Report: report, Age: age, Detect: w.detect[i], Leaving: instance.Desired == model.DesiredRemoved}
		v.Members[i].Tags, v.Members[i].DataCenter = w.Tags[i], w.center(i)
		v.Members[i].Tags.NoFailover = w.Revoked == i+1
	}
	c.memory.Complete(&v, x.hearing.Punctual(), x.hearing.Began())
	if ended := x.hearing.Silences(); w.raft.leader == s { // nobody else could commit what it learns
		w.learn(&v, ended)
	}
	if gone := removable(now.leadership, v.Members); len(gone) > 0 {
		w.count("instance removed")
		c.busy, c.proposal = true, proposal{replace: gone}
		w.after(w.soon(), evCommit, s, 0, c.term)
		return
	}
	d := ha.Decide(v)
	w.Tally.Decisions++
	if d.Next == nil && (d.Answer != nil || d.Done) {
		w.answer(s, d)
	}
	if err := ha.Check(v, d); err != nil {
		w.violate("Check refuses a decision: %v", err)
		return
	}
	for _, incarnation := range d.Ask {
		if h := now.hostOf(incarnation); h >= 0 && w.reaches(s, h) && w.reaches(h, s) {
			w.after(w.latency()+w.soon(), evProbe, h, 0, w.hosts[h].generation)
		}
	}
	c.memory.Remember(v, d)
	c.last = d.Waiting
	if w.talks && d.Waiting != c.waiting {
		c.waiting = d.Waiting
		w.say(s, "waits: %s", d.Waiting)
	}
	if d.Next == nil && len(d.Replace) == 0 {
		return
	}
	if w.talks {
		for _, e := range d.Events {
			w.say(s, "decides: %s: %s", e.Kind, e.Message)
		}
	}
	if d.Next != nil && (d.Answer != nil || d.Done) {
		w.answer(s, d)
	}
	if d.Next != nil {
		w.judgePromotion(&v, d.Next)
		w.judgeCenters(now, &d)
		if w.Watch != nil {
			w.Watch(v, d)
		}
	}
	c.busy, c.proposal = true, proposal{next: d.Next, from: now.leadership, replace: d.Replace}
	w.after(w.soon(), evCommit, s, 0, c.term)
}

// learn keeps what silence of each host means. A leader whose failover is called false must have served somebody.
func (w *World) learn(v *ha.View, ended map[string]time.Duration) {
	for i := range v.Members {
		silence := ended[v.Members[i].Host]
		if silence == 0 {
			continue
		}
		falsely := false
		if w.detect[i], falsely = ha.Learn(v, &v.Members[i], silence); falsely {
			w.count("false failover")
			x := &w.hosts[i]
			beat := w.hosts[w.raft.leader].hearing.Hosts()[x.name].Number
			late := w.clock(i)-x.sent[beat%uint64(len(x.sent))] > ha.Fresh // a word from before it stood still
			if x.pg.primary && w.now-x.served > silence && !w.oracle.accepted && !w.restored && !late {
				w.violate("nobody answered %s in a silence of %s, and its failover is called false", v.Members[i].Instance, silence)
			}
		}
	}
}

func (w *World) answer(s int, d ha.Decision) {
	c := &w.hosts[s].controller
	if c.request == nil {
		return
	}
	c.request = nil
	switch {
	case d.Answer != nil:
		w.count("request refused")
		if w.talks {
			w.say(s, "refuses the request: %v", d.Answer)
		}
	default:
		w.count("request taken up")
	}
}

// phaseOf names what a change of leadership is, for the tally.
func phaseOf(old, next model.Leadership) string {
	switch {
	case next.Phase == old.Phase && next.Epoch == old.Epoch:
		return ""
	case old.Phase == model.Recruiting && next.Phase == model.Steady:
		return "resumed"
	}
	return string(next.Phase)
}
