package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

const cluster = "shop"

// state is one version of the replicated state. It is never changed.
type state struct {
	leadership model.Leadership
	instances  []model.Instance // by host
}

// raft is the group of servers as an abstraction: what is committed, and who leads. A server that was
// deposed may believe for a while that it still leads; what it proposes is not committed.
type raft struct {
	versions []state // by index
	leader   int     // -1: none
	wiped    int     // the server that lost its disk and has no vote yet, from 1
	term     uint64
	quorumAt time.Duration // since when the leader had no majority
}

func (r *raft) commit(s state) {
	s.leadership.Revision = uint64(len(r.versions) + 1)
	r.versions = append(r.versions, s)
	if len(r.versions) == 1 {
		r.leader = -1
	}
}

// amend is a version in which the leadership did not change.
func (r *raft) amend(s state) { r.versions = append(r.versions, s) }

func (r *raft) last() int { return len(r.versions) - 1 }

// latest is the committed state.
func (r *raft) latest() *state { return &r.versions[len(r.versions)-1] }

// hasQuorum says whether a server speaks with most of the group.
func (w *World) hasQuorum(server int) bool {
	if !w.running(server) || w.raft.wiped == server+1 {
		return false
	}
	with := 0
	for s := range servers {
		if w.raft.wiped != s+1 && w.running(s) && w.reaches(s, server) && w.reaches(server, s) {
			with++
		}
	}
	return with > servers/2
}

// running says whether a host's daemon runs and is not frozen.
func (w *World) running(h int) bool {
	x := &w.hosts[h]
	return x.up && x.daemon && x.frozenUntil <= w.now && x.hungUntil <= w.now
}

// onRaft looks after the group and, since it comes every 100 ms, after what hangs.
func (w *World) onRaft() {
	r := &w.raft
	w.after(100*time.Millisecond, evRaft, 0, 0, 0)
	switch {
	case r.leader >= 0 && w.hasQuorum(r.leader):
		r.quorumAt = w.now
	case w.now-r.quorumAt > time.Duration(500+w.intN(700))*time.Millisecond:
		candidates := make([]int, 0, servers)
		for s := range servers {
			if w.hasQuorum(s) {
				candidates = append(candidates, s)
			}
		}
		if len(candidates) > 0 {
			w.elect(candidates[w.intN(len(candidates))])
		}
	}
	for s := range servers { // a leader without majority steps down, when it comes to notice
		if h := &w.hosts[s]; h.leads && r.leader != s && w.running(s) && w.intN(8) == 0 {
			h.leads = false
			h.controller.busy, h.controller.request = false, nil
		}
	}
	for h := range w.hosts {
		if w.hosts[h].up && w.hosts[h].frozenUntil <= w.now {
			w.finishStop(h)
		}
	}
	w.retransmit()
	w.checkReadFencing()
	w.checkWriteAvailability()
	w.runOperator()
}

// retransmit lets connections carry what got lost, and those that are cut break at last.
func (w *World) retransmit() {
	for i := range w.conns {
		c := &w.conns[i]
		if !c.sending || !c.receiving {
			continue
		}
		connected := w.reaches(int(c.up), int(c.down)) && w.reaches(int(c.down), int(c.up)) &&
			w.hosts[c.up].frozenUntil <= w.now && w.hosts[c.down].frozenUntil <= w.now
		if connected { // receivers answer every second, also when they got nothing
			c.replied, w.hosts[c.up].lastReplyAt = w.now+w.hosts[c.down].wallOffset, w.now
		}
		switch {
		case connected && (c.answered < w.hosts[c.up].pg.flushed || !c.streaming):
			w.stream(i)
		case !connected && w.intN(50) == 0:
			end := []int8{c.up, c.down}[w.intN(2)]
			w.after(w.localDelay(), evBroken, int(end), int32(i), c.id)
		}
	}
}

// elect makes a server the leader. What is committed is in its log; it remembers nothing else.
func (w *World) elect(s int) {
	r := &w.raft
	if r.leader == s {
		return
	}
	w.tracef(s, "leads the Raft group")
	w.count("election of a server")
	r.leader, r.quorumAt = s, w.now
	r.term++
	h := &w.hosts[s]
	h.applied, h.contactAt = r.last(), w.now
	h.becomeRaftLeader(w.now)
}

// onSync lets a host's copy of the state follow, and what it carries: an election may have brought news, too.
func (w *World) onSync(h int) {
	x := &w.hosts[h]
	w.after(time.Duration(150+w.intN(200))*time.Millisecond, evSync, h, 0, x.generation)
	w.syncState(h)
	w.ensureAgent(h) // what is new may have come otherwise, by linearize
}

// syncState brings the copy up to date from a server that can be reached, if one is.
func (w *World) syncState(h int) bool {
	x := &w.hosts[h]
	newest := -1
	for s := range servers {
		if s != h && w.running(s) && w.reaches(h, s) && w.reaches(s, h) {
			newest = max(newest, w.hosts[s].applied)
		}
	}
	if h < servers && w.raft.leader == h && w.hasQuorum(h) {
		newest = w.raft.last()
	}
	if newest < 0 {
		return false
	}
	if w.hasStoreContact(h) {
		x.contactAt = w.now
	}
	if newest > x.applied {
		x.applied = newest
		x.contactAt = w.now
		w.ensureAgent(h)
		w.wake(h, w.localDelay())
	}
	return true
}

// hasStoreContact says whether a host's copy of the state is told to be current: a server's by the group's leader, another host's by
// the one server that it follows, until that has been silent for long.
func (w *World) hasStoreContact(h int) bool {
	x, from := &w.hosts[h], w.raft.leader
	if h >= servers {
		if w.now-x.contactAt > 1500*time.Millisecond {
			x.source = w.intN(servers)
		}
		from = x.source
	}
	if from == h {
		return w.hasQuorum(h)
	}
	return from >= 0 && w.running(from) && w.reaches(from, h) && w.reaches(h, from)
}

// linearize brings the copy up to everything committed, if the group has a leader that can say so.
func (w *World) linearize(h int) bool {
	l := w.raft.leader
	if l < 0 || !w.hasQuorum(l) || !w.reaches(h, l) || !w.reaches(l, h) {
		return false
	}
	x := &w.hosts[h]
	x.applied, x.contactAt = w.raft.last(), w.now
	return true
}

// proposal is what a controller wants to have committed: a leadership, then new lives.
type proposal struct {
	next    *model.Leadership
	from    model.Leadership
	replace []model.Incarnation
}

// onCommit: the proposal of a server has travelled.
func (w *World) onCommit(s int) {
	c := &w.hosts[s].controller
	p := c.proposal
	if !w.running(s) || w.raft.leader != s || !w.hasQuorum(s) {
		w.after(time.Duration(500+w.intN(4500))*time.Millisecond, evTick, s, 1, c.term)
		return
	}
	switch {
	case p.next != nil:
		w.commitLeadership(s, p)
		if p.replace != nil && w.intN(8) > 0 { // else the proposer is gone before the second part
			p.next = nil
			c.proposal = p
			w.after(w.localDelay(), evCommit, s, 0, c.term)
			return
		}
	default:
		w.commitInstances(p.replace)
	}
	w.hosts[s].controller.busy = false
	w.after(time.Millisecond, evTick, s, 2, c.term)
}

func (w *World) commitLeadership(s int, p proposal) {
	now := w.raft.latest()
	old := now.leadership
	stale := old.Epoch != p.from.Epoch || old.Phase != p.from.Phase || old.Revision != p.from.Revision ||
		old.EffectiveRule().Version != p.from.EffectiveRule().Version
	if stale {
		w.count("commit refused: stale")
		return
	}
	next := *p.next
	if err := next.Check(); err != nil {
		w.violate("the store refuses a decision: %v", err)
		return
	}
	if err := old.CheckSuccessor(&next); err != nil {
		w.violate("the store refuses a decision: %v", err)
		return
	}
	w.raft.commit(state{leadership: next, instances: now.instances})
	w.observeLeadership(old, next)
	w.replicate(s)
}

// commitInstances gives lost instances new lives.
func (w *World) commitInstances(lost []model.Incarnation) {
	now := w.raft.latest()
	instances := slices.Clone(now.instances)
	for i := range instances {
		if slices.Contains(lost, instances[i].Incarnation) {
			instances[i].Incarnation, instances[i].Desired = w.newIncarnation(i), model.DesiredRunning
			w.tracef(i, "gets a new life %s", instances[i].Incarnation)
			w.count("new life")
		}
	}
	w.raft.amend(state{leadership: now.leadership, instances: instances})
	w.replicate(w.raft.leader)
}

// replicate lets those who can hear of a new version do so soon.
func (w *World) replicate(from int) {
	w.hosts[from].applied = w.raft.last()
	w.ensureAgent(from)
	w.wake(from, w.localDelay())
	for h := range w.hosts {
		if h != from && w.reaches(from, h) && w.intN(10) > 0 {
			w.after(w.latency(), evSync, h, 1, w.hosts[h].generation)
		}
	}
}
