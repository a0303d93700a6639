package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// conn is a replication connection from a WAL sender on host up to a WAL receiver on host down. It can be
// half-open.
type conn struct {
	id          uint64
	up, down    int8
	incarnation model.Incarnation // determines application_name and the slot
	epoch       model.Epoch
	sending     bool // the WAL sender is alive
	receiving   bool // the WAL receiver is alive
	streaming   bool // the standby has caught up at least once
	diverged    bool // the standby is past the fork point and receives nothing
	scheduled   bool // an evStream is pending

	names    int // the WAL sender's copy of synchronous_standby_names (P4)
	hasReply bool
	flushed  int // highest flush position reported
	answered int
	replied  time.Duration // time of the last reply, on the standby's wall clock
}

// receiverOf returns the index of the connection of the WAL receiver on h, or -1.
func (w *World) receiverOf(h int) int {
	return slices.IndexFunc(w.conns, func(c conn) bool { return c.receiving && int(c.down) == h })
}

// matchesTarget reports whether connection i was made with the given primary_conninfo.
func (w *World) matchesTarget(i int, to target) bool {
	c := &w.conns[i]
	return to.set && to.host == c.up && to.epoch == c.epoch
}

// connect tries to start a WAL receiver, as PostgreSQL does whenever a standby runs out of WAL.
func (w *World) connect(h int) {
	down := &w.hosts[h].pg
	to := down.upstream
	up := &w.hosts[to.host].pg
	if !w.reaches(h, int(to.host)) || !w.reaches(int(to.host), h) || w.hosts[to.host].frozenUntil > w.now ||
		up.state != ha.Running || up.stopping || int(to.host) == h || w.firewalled(int(to.host)) ||
		w.Permanent == NoWALSenders && w.broken == int(to.host)+1 {
		return
	}
	if !w.carriesData(h, int(to.host)) || w.isSuspended(int(to.host)) {
		return
	}
	if busy := slices.ContainsFunc(w.conns, func(c conn) bool {
		return c.sending && c.up == to.host && c.incarnation == down.incarnation // a slot has one connection (P5)
	}); (busy || !slices.Contains(up.slots, down.incarnation)) && !mutation.StandbyCountedTwice.On() {
		return
	}
	if down.wal.systemID() != up.wal.systemID() {
		return // "database system identifier differs"
	}
	own, theirs := down.wal.timelineAt(down.wal.end()), up.wal.timelineAt(up.wal.end())
	left, shared := up.wal.history(up.wal.end()).EndOf(own)
	switch {
	case own > theirs || own != theirs && !shared:
		return // "requested timeline is not in this server's history"
	case own == theirs:
		left = model.LSN(1 << 60)
	}
	w.connections++
	c := conn{
		id: w.connections, up: to.host, down: int8(h), incarnation: down.incarnation, epoch: to.epoch,
		sending: true, receiving: true,
		names: up.conf.names, diverged: model.LSN(down.wal.end()) > left,
	}
	for t := own + 1; t <= theirs; t++ {
		if up.histories.has(t) {
			down.histories.add(t)
		}
	}
	down.streamed = true
	free := slices.IndexFunc(w.conns, func(c conn) bool { return !c.sending && !c.receiving })
	if free < 0 {
		w.conns = append(w.conns, c)
		free = len(w.conns) - 1
	} else {
		w.conns[free] = c
	}
	// A WAL receiver first reports its replay position, even if the upstream does not have that WAL (P1).
	w.after(w.latency(), evReply, int(to.host), int32(down.replayed), c.id)
	w.stream(free)
	if w.tracing {
		w.tracef(h, "WAL receiver connects to host %d as %s@%d", to.host, down.incarnation, to.epoch)
	}
}

// stream schedules a WAL transfer on connection i, unless one is pending.
func (w *World) stream(i int) {
	if c := &w.conns[i]; !c.scheduled && c.sending && c.receiving {
		c.scheduled = true
		w.after(w.latency(), evStream, int(c.down), int32(i), c.id)
	}
}

// streamAll schedules a WAL transfer to every standby of h.
func (w *World) streamAll(h int) {
	for i := range w.conns {
		if int(w.conns[i].up) == h {
			w.stream(i)
		}
	}
}

func (w *World) onStream(i int) {
	c := &w.conns[i]
	c.scheduled = false
	up, down := &w.hosts[c.up].pg, &w.hosts[c.down].pg
	if !c.sending || !c.receiving || !w.reaches(int(c.up), int(c.down)) ||
		w.hosts[c.up].frozenUntil > w.now || w.intN(100) < w.walLoss {
		return // retried by retransmit
	}
	if !w.carriesData(int(c.up), int(c.down)) {
		return
	}
	if w.outOfSpace(int(c.down)) {
		w.endReceiver(i)
		return
	}
	down.primaryEnd = max(down.primaryEnd, up.flushed)
	if n := min(up.flushed, up.wal.end()) - down.wal.end(); n > 0 && !c.diverged {
		if w.intN(4) == 0 {
			n = 1 + w.intN(n)
		}
		for _, r := range up.wal.records[down.wal.end() : down.wal.end()+n] {
			down.wal.append(r)
		}
		for i, word := range up.histories.upTo(down.wal.timelineAt(down.wal.end())) {
			down.histories[i] |= word
		}
		if mutation.WrittenAsFlushed.On() && w.reaches(int(c.down), int(c.up)) {
			w.after(w.latency(), evReply, int(c.up), int32(down.wal.end()), c.id)
		}
	}
	if down.wal.end() < up.flushed && !c.diverged {
		w.stream(i)
	} else {
		c.streaming = true
	}
	w.after(w.localDelay(), evReceived, int(c.down), int32(i), c.id)
}

// onReceived flushes received WAL. Only flushed WAL is reported and replayed.
func (w *World) onReceived(i int) {
	c := &w.conns[i]
	h := int(c.down)
	if !c.receiving {
		return
	}
	if w.hosts[h].stalledUntil > w.now {
		w.after(w.hosts[h].stalledUntil-w.now+w.localDelay(), evReceived, h, int32(i), c.id)
		return
	}
	p := &w.hosts[h].pg
	p.flushed = p.wal.end()
	w.wakeStartup(h, w.localDelay())
	w.streamAll(h)
	if w.reaches(h, int(c.up)) {
		w.after(w.latency(), evReply, int(c.up), int32(p.flushed), c.id)
	}
}

// onReply processes a standby's status update. The WAL sender releases commits according to its own copy of
// synchronous_standby_names.
func (w *World) onReply(id uint64, flushed int) {
	i := slices.IndexFunc(w.conns, func(c conn) bool { return c.id == id && c.sending })
	if i < 0 {
		return
	}
	c := &w.conns[i]
	// A WAL sender handles SIGHUP before it reads replies, so a reply to WAL written after a reload implies
	// that the sender has reloaded.
	if up := &w.hosts[c.up].pg; flushed > up.reloadedAt {
		c.names = up.conf.names
	}
	c.hasReply, c.flushed, c.answered = true, max(c.flushed, flushed), max(c.answered, flushed)
	c.replied = w.now + w.hosts[c.down].wallOffset
	if c.diverged {
		c.streaming = true
	}
	if w.tracing {
		w.tracef(int(c.up), "%s@%d reports flush position %d (streaming %v)",
			c.incarnation, c.epoch, flushed, c.streaming)
	}
	p := &w.hosts[c.up].pg
	if !p.primary || !c.streaming || !w.isSynchronous(c) {
		return
	}
	var positions []int
	for k := range w.conns {
		if o := &w.conns[k]; o.sending && o.up == c.up && o.streaming && o.hasReply && w.isSynchronous(o) {
			positions = append(positions, o.flushed)
		}
	}
	need := w.rules[c.names].acks
	if len(positions) < need {
		return
	}
	slices.Sort(positions)
	p.released = max(p.released, positions[len(positions)-need])
	w.release(int(c.up))
}

// isSynchronous reports whether the WAL sender of c considers its standby synchronous (P4).
func (w *World) isSynchronous(c *conn) bool {
	r := &w.rules[c.names]
	return r.acks > 0 && r.epoch == c.epoch && slices.Contains(r.members, c.incarnation)
}

// release acknowledges the waiting commits up to the released position.
func (w *World) release(h int) {
	p := &w.hosts[h].pg
	kept := p.waiting[:0]
	for _, c := range p.waiting {
		if c.position <= p.released {
			w.acknowledge(h, c)
		} else {
			kept = append(kept, c)
		}
	}
	p.waiting = kept
}

// endReceiver terminates a WAL receiver and reports whether it has exited. The receiver flushes first, so a
// disk stall delays its exit.
func (w *World) endReceiver(i int) bool {
	c := &w.conns[i]
	h := int(c.down)
	if stalled := w.hosts[h].stalledUntil; stalled > w.now {
		w.after(stalled-w.now+w.localDelay(), evBroken, h, int32(i), c.id)
		return false
	}
	c.receiving = false
	w.hosts[h].pg.flushed = w.hosts[h].pg.wal.end()
	w.wakeStartup(h, w.localDelay())
	w.notifyPeer(i, int(c.up), c.sending)
	return true
}

// endSender terminates a WAL sender.
func (w *World) endSender(i int) {
	c := &w.conns[i]
	c.sending = false
	w.notifyPeer(i, int(c.down), c.receiving)
}

// notifyPeer closes the other end of connection i, if it is alive: promptly if it is reachable, otherwise
// after a timeout.
func (w *World) notifyPeer(i, other int, alive bool) {
	if !alive {
		return
	}
	c := &w.conns[i]
	after := time.Duration(2000+w.intN(8000)) * time.Millisecond // TCP user timeout, keepalives
	from := int(c.up) + int(c.down) - other
	if w.reaches(from, other) && w.hosts[from].up {
		after = w.latency()
	}
	w.after(after, evBroken, other, int32(i), c.id)
}

// onBroken closes the end of connection i that is on h.
func (w *World) onBroken(h, i int) {
	switch c := &w.conns[i]; {
	case c.sending && int(c.up) == h:
		w.endSender(i)
	case c.receiving && int(c.down) == h:
		w.endReceiver(i)
	}
}

// closeConn closes connection i on h after PostgreSQL has exited. If silent is set, the peer notices only by
// timeout.
func (w *World) closeConn(i, h int, silent bool) {
	c := &w.conns[i]
	if c.sending && int(c.up) == h {
		c.sending = false
		if c.receiving {
			w.notifyExit(i, int(c.down), silent)
		}
	}
	if c.receiving && int(c.down) == h {
		c.receiving = false
		if c.sending {
			w.notifyExit(i, int(c.up), silent)
		}
	}
}

func (w *World) notifyExit(i, other int, silent bool) {
	if !silent {
		w.notifyPeer(i, other, true)
		return
	}
	w.after(time.Duration(2000+w.intN(8000))*time.Millisecond, evBroken, other, int32(i), w.conns[i].id)
}
