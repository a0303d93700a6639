package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// conn is a replication connection: a WAL sender on one host, a WAL receiver on another. Either end may
// be gone without the other knowing.
type conn struct {
	id          uint64
	up, down    int8
	incarnation model.Incarnation // of the name and of the slot
	epoch       model.Epoch
	sending     bool // the sender is there
	receiving   bool // the receiver is there
	streaming   bool // it has caught up once
	diverged    bool // the receiver's data left the sender's history: nothing will be appended
	scheduled   bool // an event of the stream is under way

	names    int // the sender's own copy of the settings (P4)
	hasReply bool
	flushed  int // by the last answer
	answered int
	replied  time.Duration // when that was, by the receiver's wall clock
}

// receiverOf is the connection of a host's WAL receiver, or -1.
func (w *World) receiverOf(h int) int {
	return slices.IndexFunc(w.conns, func(c conn) bool { return c.receiving && int(c.down) == h })
}

// matchesTarget says whether a connection is what the settings ask for.
func (w *World) matchesTarget(i int, to target) bool {
	c := &w.conns[i]
	return to.set && to.host == c.up && to.epoch == c.epoch
}

// connect has a standby's receiver connect to its upstream, as PostgreSQL does by itself whenever its
// log ends.
func (w *World) connect(h int) {
	down := &w.hosts[h].pg
	to := down.upstream
	up := &w.hosts[to.host].pg
	if !w.reaches(h, int(to.host)) || !w.reaches(int(to.host), h) || w.hosts[to.host].frozenUntil > w.now ||
		up.state != ha.Running || up.stopping || int(to.host) == h || w.Lasting == NoWALSenders && w.broken == int(to.host)+1 {
		return
	}
	if busy := slices.ContainsFunc(w.conns, func(c conn) bool {
		return c.sending && c.up == to.host && c.incarnation == down.incarnation // a slot has one connection (P5)
	}); (busy || !slices.Contains(up.slots, down.incarnation)) && !planted.MemberTwice.On() {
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
		id: w.connections, up: to.host, down: int8(h), incarnation: down.incarnation, epoch: to.epoch, sending: true, receiving: true,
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
	// It begins by reporting what it has applied, whether or not the sender has that (P1).
	w.after(w.latency(), evReply, int(to.host), int32(down.replayed), c.id)
	w.stream(free)
	if w.tracing {
		w.tracef(h, "its receiver connects to host %d as %s@%d", to.host, down.incarnation, to.epoch)
	}
}

// stream lets a connection carry what there is.
func (w *World) stream(i int) {
	if c := &w.conns[i]; !c.scheduled && c.sending && c.receiving {
		c.scheduled = true
		w.after(w.latency(), evStream, int(c.down), int32(i), c.id)
	}
}

// streamAll does it for everybody who streams from a host.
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
	if !c.sending || !c.receiving || !w.reaches(int(c.up), int(c.down)) || w.hosts[c.up].frozenUntil > w.now || w.intN(100) < w.walLoss {
		return // TCP tries again: see onRetry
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
		if planted.WrittenIsFlushed.On() && w.reaches(int(c.down), int(c.up)) {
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

// onReceived: what was received is flushed, then reported; only then it is replayed.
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

// onReply: a WAL sender takes a receiver's word, and releases commits by its own idea of the rule.
func (w *World) onReply(id uint64, flushed int) {
	i := slices.IndexFunc(w.conns, func(c conn) bool { return c.id == id && c.sending })
	if i < 0 {
		return
	}
	c := &w.conns[i]
	if up := &w.hosts[c.up].pg; flushed > up.reloadedAt { // it sent that after it was told to reload, which it does before it reads replies
		c.names = up.conf.names
	}
	c.hasReply, c.flushed, c.answered = true, max(c.flushed, flushed), max(c.answered, flushed)
	c.replied, w.hosts[c.up].lastReplyAt = w.now+w.hosts[c.down].wallOffset, w.now
	if c.diverged {
		c.streaming = true
	}
	if w.tracing {
		w.tracef(int(c.up), "hears that %s@%d has flushed %d (streaming %v)", c.incarnation, c.epoch, flushed, c.streaming)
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

// isSynchronous says whether the sender believes that its answers count (P4).
func (w *World) isSynchronous(c *conn) bool {
	r := &w.rules[c.names]
	return r.acks > 0 && r.epoch == c.epoch && slices.Contains(r.members, c.incarnation)
}

// release acknowledges commits up to what was released.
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

// endReceiver ends a WAL receiver. It flushes what it received first, so while the disk stalls it stays.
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

// endSender ends a WAL sender.
func (w *World) endSender(i int) {
	c := &w.conns[i]
	c.sending = false
	w.notifyPeer(i, int(c.down), c.receiving)
}

// notifyPeer lets the other end notice: soon when it can be told, otherwise when it gives up.
func (w *World) notifyPeer(i, other int, peer bool) {
	if !peer {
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

// onBroken: one end notices that the other is gone.
func (w *World) onBroken(h, i int) {
	switch c := &w.conns[i]; {
	case c.sending && int(c.up) == h:
		w.endSender(i)
	case c.receiving && int(c.down) == h:
		w.endReceiver(i)
	}
}

// closeConn ends what a dead server had of a connection. From a host without power nobody is told.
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
