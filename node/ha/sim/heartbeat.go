package sim

import (
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// message is a datagram or RPC in flight.
type message struct {
	from, to    int8
	generation  uint64 // of the daemon that awaits the reply
	seq         uint64
	report      *ha.Report // shared and immutable
	source      *ha.Source
	epoch       uint64
	end         model.Position
	failsafe    *ha.FailsafeRequest
	incarnation model.Incarnation
	inquiry     *inquiry
}

// post stores m until delivery and returns the index to pass to take.
func (w *World) post(m message) int32 {
	if n := len(w.free); n > 0 {
		at := w.free[n-1]
		w.free = w.free[:n-1]
		w.messages[at] = m
		return at
	}
	w.messages = append(w.messages, m)
	return int32(len(w.messages) - 1)
}

func (w *World) take(at int32) message {
	m := w.messages[at]
	w.messages[at] = message{}
	w.free = append(w.free, at)
	return m
}

// sendDatagram sends m unreliably: it may be lost, delayed or duplicated.
func (w *World) sendDatagram(k eventKind, m message) {
	if w.intN(100) < w.LossPercent || !w.reaches(int(m.from), int(m.to)) {
		return
	}
	w.after(w.latency()+w.slow[m.to], k, int(m.to), w.post(m), 0)
	if w.intN(200) == 0 {
		w.count("datagram doubled")
		w.after(w.latency()+time.Duration(w.intN(1500))*time.Millisecond, k, int(m.to), w.post(m), 0)
	}
}

// onHeartbeat sends a heartbeat to every server and, if again is set, schedules the next one.
func (w *World) onHeartbeat(h int, again bool) {
	x := &w.hosts[h]
	if again {
		w.after(ha.HeartbeatInterval+time.Duration(w.intN(5))*time.Millisecond, evHeartbeat, h, 0, x.generation)
	}
	m := w.nextHeartbeat(h)
	m.report = &ha.Report{}
	if x.agent.assigned {
		report := x.agent.report
		m.report = &report
		m.report.HealthCheckAge, m.report.FailsafeAge = w.now-x.agent.healthyAt, w.clock(h)-x.agent.failsafe.grantedAt
		m.report.StarvedFor = x.agent.starvedFor + ha.CheckDelay(x.agent.checkedAt, w.now)
		m.report.PortError = x.agent.port.failure
		m.report.StoreAge = w.now - x.contactAt
		m.report.Overloaded = x.machine.budget.Overloaded()
		m.report.UnackedFor = w.now - x.agent.ackedAt
		idle := w.now - x.agent.progressAt - x.agent.share.postponed
		m.report.Writing = report.Primary && report.Open && x.agent.pacing.pace.IsWriting(idle)
		if m.report.Writing && x.keepalivesLeft == 0 {
			w.after(ha.TickInterval, evHeartbeat, h, keepalive, x.generation)
		}
		if m.report.Writing {
			x.keepalivesLeft = int(ha.HeartbeatInterval/ha.TickInterval) - 1
		}
		if p := x.agent.probe; p != nil && w.now-x.agent.probedAt < ha.ConfirmedHangTimeout {
			aged := *p
			aged.Age = w.now - x.agent.probedAt
			m.report.Probe = &aged
		}
	}
	w.sendToServers(m)
}

// keepalive is the evHeartbeat argument for a heartbeat without a report.
const keepalive = 1

// onKeepalive sends one of the extra heartbeats of a host whose primary is taking writes.
func (w *World) onKeepalive(h int) {
	x := &w.hosts[h]
	if x.keepalivesLeft--; x.keepalivesLeft > 0 {
		w.after(ha.TickInterval, evHeartbeat, h, keepalive, x.generation)
	}
	w.sendToServers(w.nextHeartbeat(h))
}

func (w *World) nextHeartbeat(h int) message {
	x := &w.hosts[h]
	x.heartbeatSeq++
	x.sent[x.heartbeatSeq%uint64(len(x.sent))] = w.clock(h)
	return message{from: int8(h), seq: x.heartbeatSeq, generation: x.generation}
}

func (w *World) sendToServers(m message) {
	for s := range servers {
		m.to = int8(s)
		w.sendDatagram(evHeartbeatArrives, m)
	}
}

func (w *World) onHeartbeatArrives(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	if !x.daemon || m.generation<<32|m.seq <= x.lastHeartbeat[m.from] {
		return
	}
	x.lastHeartbeat[m.from] = m.generation<<32 | m.seq
	var reports []ha.Report
	if m.report != nil {
		w.reportBuf[0] = *m.report
		reports = w.reportBuf[:]
	}
	x.heartbeats.Tick(w.clock(h))
	if changed, _ := x.heartbeats.Record(w.hosts[m.from].name, m.seq, reports); len(changed) > 0 && x.leads {
		w.after(time.Millisecond, evTick, h, 2, x.controller.term)
	}
}
