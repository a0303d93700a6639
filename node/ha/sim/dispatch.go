package sim

import (
	"slices"
	"time"
)

// handle dispatches e. Events for a host without power are dropped; those for a suspended host or daemon are
// postponed.
func (w *World) handle(e event) {
	h := int(e.host)
	x := &w.hosts[h]
	switch e.kind {
	case evRaft:
		w.onRaft()
		return
	case evWrite:
		w.onWrite()
		return
	case evNemesis:
		w.onNemesis(e.arg == 0)
		return
	case evScripted:
		w.inject(w.Script[e.arg])
		return
	case evRepair:
		w.onRepair(e)
		return
	}
	if !x.up {
		w.drop(e)
		return
	}
	later := max(x.frozenUntil, w.hangEnd(x, e.kind))
	if later <= w.now && !e.ready {
		later, e.ready = w.now+w.eventWait(h, e.kind), true
	}
	if later > w.now {
		e.at, e.order = later+w.localDelay(), w.order+1
		w.order++
		w.queue.push(e)
		return
	}
	w.runGuard(h)
	if e.kind >= evStartup {
		w.handlePostgres(h, e)
	} else {
		w.handleDaemon(h, e)
	}
}

func (w *World) hangEnd(x *host, k eventKind) (until time.Duration) {
	if k < evStartup {
		return x.hungUntil
	}
	return 0
}

// drop discards e and frees its message, if any.
func (w *World) drop(e event) {
	switch e.kind {
	case evHeartbeatArrives, evSourceRequest, evSourceReply, evGranted, evLease, evFailsafeRequest, evFailsafeReply,
		evInquiry, evAnswer:
		w.take(e.arg)
	}
}

// deliver handles e if it carries a message, and reports whether it did.
func (w *World) deliver(h int, e event) bool {
	switch e.kind {
	case evHeartbeatArrives:
		w.onHeartbeatArrives(h, e.arg)
	case evSourceRequest:
		w.onSourceRequest(h, e.arg)
	case evSourceReply:
		w.onSourceReply(h, e.arg)
	case evGranted:
		w.onGranted(h, e.arg, e.token)
	case evLease:
		w.onLease(h, e.arg)
	case evFailsafeRequest:
		w.onFailsafeRequest(h, e.arg)
	case evFailsafeReply:
		w.onFailsafeReply(h, e.arg)
	case evInquiry:
		w.onInquiry(h, e.arg)
	case evAnswer:
		w.onAnswer(h, e.arg)
	default:
		return false
	}
	return true
}

func (w *World) handleDaemon(h int, e event) {
	x := &w.hosts[h]
	if w.deliver(h, e) {
		return
	}
	if !x.daemon {
		return
	}
	switch e.kind {
	case evTick:
		w.onTick(h, e.arg, e.token)
		return
	case evCommit:
		if e.token == x.controller.term && x.controller.busy {
			w.onCommit(h)
		}
		return
	case evIterate:
		w.onIterate(h, e.token)
		return
	case evObserve:
		w.onObserve(h, e.token)
		return
	case evOp:
		w.onOp(h, e.token)
		return
	}
	if e.token != x.generation {
		return
	}
	switch e.kind {
	case evHeartbeat:
		if e.arg == keepalive {
			w.onKeepalive(h)
		} else {
			w.onHeartbeat(h, true)
		}
	case evSync:
		if e.arg == 1 {
			w.syncState(h)
		} else {
			w.onSync(h)
		}
	case evDaemonStart:
		w.onDaemonStart(h)
	case evGrant:
		w.onGrant(h)
	case evFailsafe:
		w.onFailsafe(h)
	case evHealthCheck:
		w.onHealthCheck(h)
	case evProbe:
		w.onProbe(h)
	case evProbeTimeout:
		w.onProbeTimeout(h, int(e.arg))
	case evProbePoll:
		w.onProbePoll(h, int(e.arg))
	}
}

func (w *World) handlePostgres(h int, e event) {
	switch e.kind {
	case evStream, evReceived, evSender, evBroken:
		if i := int(e.arg); w.conns[i].id == e.token {
			switch e.kind {
			case evStream:
				w.onStream(i)
			case evReceived:
				w.onReceived(i)
			case evSender:
				w.conns[i].names = w.hosts[w.conns[i].up].pg.conf.names
			case evBroken:
				w.onBroken(h, i)
			}
		}
		return
	case evReply:
		w.onReply(e.token, int(e.arg))
		return
	}
	p := &w.hosts[h].pg
	if p.pid != e.token {
		return
	}
	switch e.kind {
	case evStartup:
		w.onStartup(h)
	case evReload:
		w.onReload(h)
	case evCheckpointer:
		w.onCheckpointer(h)
	case evFlushed:
		w.onFlushed(h, int(e.arg))
	case evCheckpointDone:
		w.onCheckpointDone(h)
	}
}

// onWrite makes a client commit on a random primary that admits it.
func (w *World) onWrite() {
	w.after(w.jitter(w.WriteInterval), evWrite, 0, 0, 0)
	w.recordWriteAttempt()
	first := w.intN(len(w.hosts))
	for k := range w.hosts {
		h := (first + k) % len(w.hosts)
		x := &w.hosts[h]
		p := &x.pg
		w.runGuard(h)
		if !x.up || x.frozenUntil > w.now || p.stopping || !p.primary || !p.conf.open && !p.sessions || p.pid == 0 {
			continue
		}
		if w.firewalled(h) && !p.sessions {
			continue
		}
		p.sessions = true
		w.recordRecovered(h)
		if w.outOfSpace(h) {
			w.failWrite(h)
			return
		}
		at := w.write(h)
		w.oracle.begin(p.wal.records[at-1].id, w.now)
		if w.intN(8) == 0 || x.stalledUntil > w.now {
			w.after(w.localDelay(), evFlushed, h, int32(at), p.pid)
		} else {
			w.onFlushed(h, at)
		}
		return
	}
}

// onFlushed flushes a commit record, then acknowledges the commit or queues it for synchronous replication.
func (w *World) onFlushed(h, at int) {
	x := &w.hosts[h]
	p := &x.pg
	if p.flushed < at && !w.flush(h) {
		w.after(x.stalledUntil-w.now+w.localDelay(), evFlushed, h, int32(at), p.pid)
		return
	}
	if !p.sessions || p.stopping || at <= p.terminated {
		return // the session has been terminated
	}
	c := waiter{id: p.wal.records[at-1].id, position: at}
	switch {
	case !p.commitsWait || at <= p.released:
		w.acknowledge(h, c)
	case !slices.ContainsFunc(p.waiting, func(o waiter) bool { return o.id == c.id }):
		p.waiting = append(p.waiting, c)
	}
}
