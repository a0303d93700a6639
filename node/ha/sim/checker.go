package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// inquiry is an ha.Inquiry in progress. This file mirrors node/detection.go.
type inquiry struct {
	ha.Inquiry
	server, host int
	generation   uint64        // of the server's daemon
	began        time.Duration // at the checker
	attempts     int
	answer       ha.Answer
	recorded     bool
}

// watchHosts makes the inquiries that are due on server s.
func (w *World) watchHosts(s int) {
	x := &w.hosts[s]
	x.heartbeats.Tick(w.clock(s))
	due, next := x.heartbeats.Inquiries(x.name, func(host string) (names []string) {
		now := w.localState(s)
		if primary := now.hostOf(now.leadership.Primary); primary >= 0 && w.hosts[primary].name == host {
			for _, i := range now.instances {
				names = append(names, i.Host)
			}
		}
		return names
	})
	if x.leads && next < ha.TickInterval && x.watchAt <= w.now {
		x.watchAt = w.now + next + time.Millisecond // the host's clock may be slow
		w.after(x.watchAt-w.now, evTick, s, tickChanged, x.controller.term)
	}
	for _, q := range due {
		checker := w.hostNamed(q.Checker)
		m := message{inquiry: &inquiry{Inquiry: q, server: s, host: w.hostNamed(q.Host), generation: x.generation}}
		w.after(x.heartbeats.HostTimeout+ha.CheckInterval, evAnswer, s, w.post(m), 0)
		if w.reaches(s, checker) && w.reaches(checker, s) {
			w.after(w.latency(), evInquiry, checker, w.post(m), 0)
		}
	}
}

func (w *World) hostNamed(name string) int {
	return slices.IndexFunc(w.hosts, func(x host) bool { return x.name == name })
}

// kernelAnswers reports whether a SYN from one host gets an answer from another, whatever its processes do.
func (w *World) kernelAnswers(from, to int) bool {
	return from == to || w.reaches(from, to) && w.reaches(to, from) && w.hosts[to].frozenUntil <= w.now &&
		w.intN(100) >= w.LossPercent && w.intN(100) >= w.LossPercent
}

// onInquiry makes the next of the two attempts of checker h, or concludes that both have failed.
func (w *World) onInquiry(h int, at int32) {
	m := w.take(at)
	q, wait := m.inquiry, w.hosts[h].heartbeats.HostTimeout/4
	if q.attempts++; q.attempts == 1 {
		q.began = w.now
	}
	answer := ha.Abstained
	switch {
	case !w.hosts[h].daemon:
	case q.attempts <= 2 && w.kernelAnswers(h, q.host):
		if answer = ha.Accepted; !w.hosts[q.host].daemon && q.attempts == 1 {
			answer = ha.Refused
		}
	case q.attempts <= 2:
		w.after(wait, evInquiry, h, w.post(m), 0)
		return
	case w.kernelAnswers(h, q.server) && w.now-q.began <= 4*wait:
		answer = ha.NoAnswer
	}
	if w.reaches(h, q.server) {
		w.count("checker: " + string(answer))
		m.seq, q.answer = 1, answer
		w.after(w.latency(), evAnswer, q.server, w.post(m), 0)
	}
}

// onAnswer records a checker's answer or, if the message has no sequence number, the lack of one.
func (w *World) onAnswer(s int, at int32) {
	m := w.take(at)
	x, q := &w.hosts[s], m.inquiry
	if q.recorded || q.generation != x.generation {
		return
	}
	if q.recorded = true; m.seq == 0 {
		q.answer = ha.Abstained
	}
	x.heartbeats.Tick(w.clock(s))
	x.heartbeats.RecordAnswer(q.Inquiry, q.answer)
	w.after(time.Millisecond, evTick, s, tickChanged, x.controller.term)
}
