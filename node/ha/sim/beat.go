package sim

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// message is a datagram or a call under way.
type message struct {
	from, to    int8
	generation  uint64 // of the daemon that waits for an answer
	number      uint64
	report      *ha.Report // shared, never changed
	source      *ha.Source
	epoch       uint64
	end         model.Position
	ask         *ha.VouchRequest
	incarnation model.Incarnation
}

// post keeps a message until it arrives.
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

// datagram sends what may be lost, late or doubled.
func (w *World) datagram(k kind, m message) {
	if w.n(100) < w.Loss || !w.reaches(int(m.from), int(m.to)) {
		return
	}
	w.after(w.latency()+w.slow[m.to], k, int(m.to), w.post(m), 0)
	if w.n(200) == 0 {
		w.count("datagram doubled")
		w.after(w.latency()+time.Duration(w.n(1500))*time.Millisecond, k, int(m.to), w.post(m), 0)
	}
}

// onHeartbeat sends a heartbeat to every server; also at once when there is news.
func (w *World) onHeartbeat(h int, again bool) {
	x := &w.hosts[h]
	if again {
		w.after(ha.Heartbeat+time.Duration(w.n(5))*time.Millisecond, evHeartbeat, h, 0, x.generation)
	}
	m := w.nextHeartbeat(h)
	m.report = &ha.Report{}
	if x.agent.employed {
		report := x.agent.report
		m.report = &report
		m.report.ProofAge, m.report.Vouched = w.now-x.agent.proven, w.clock(h)-x.agent.vouching.at
		m.report.Unacked = w.now - x.agent.acked
		m.report.Busy = report.Primary && report.Open && w.now-x.agent.moved <= ha.Fresh
		if m.report.Busy && x.remind == 0 {
			w.after(ha.Tick, evHeartbeat, h, reminder, x.generation)
		}
		if m.report.Busy {
			x.remind = int(ha.Heartbeat/ha.Tick) - 1
		}
		if p := x.agent.probe; p != nil && w.now-x.agent.probed < ha.DetectLeast {
			aged := *p
			aged.Age = w.now - x.agent.probed
			m.report.Probe = &aged
		}
	}
	w.toServers(m)
}

// reminder marks a beat without a report.
const reminder = 1

// onReminder says that all is as before: of a host whose leader is written to.
func (w *World) onReminder(h int) {
	x := &w.hosts[h]
	if x.remind--; x.remind > 0 {
		w.after(ha.Tick, evHeartbeat, h, reminder, x.generation)
	}
	w.toServers(w.nextHeartbeat(h))
}

func (w *World) nextHeartbeat(h int) message {
	x := &w.hosts[h]
	x.beats++
	x.sent[x.beats%uint64(len(x.sent))] = w.clock(h)
	return message{from: int8(h), number: x.beats, generation: x.generation}
}

func (w *World) toServers(m message) {
	for s := range servers {
		m.to = int8(s)
		w.datagram(evHeartbeatArrives, m)
	}
}

func (w *World) onHeartbeatArrives(h int, at int32) {
	m := w.take(at)
	x := &w.hosts[h]
	if !x.daemon || m.generation<<32|m.number <= x.heardHeartbeat[m.from] {
		return
	}
	x.heardHeartbeat[m.from] = m.generation<<32 | m.number
	var reports []ha.Report
	if m.report != nil {
		w.heard[0] = *m.report
		reports = w.heard[:]
	}
	x.hearing.Tick(w.clock(h))
	if news, _ := x.hearing.Hear(w.hosts[m.from].name, m.number, reports); len(news) > 0 && x.leads {
		w.after(time.Millisecond, evTick, h, 2, x.controller.term)
	}
}
