package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

const starvedFor = 3 * time.Second // as cmd's

// observe is one look at an instance, as cmd's localServer does it.
func (w *World) observe(h int) ha.Observed {
	x := &w.hosts[h]
	a, p, d := &x.agent, &x.pg, &x.disk
	o := ha.Observed{Server: ha.Server{Directory: ha.NoDirectory, State: ha.Absent}, Local: d.local}
	if w.expires() {
		o.Guard = &ha.GuardState{Armed: x.guard.armed, Required: true}
	}
	if !p.exists {
		return o
	}
	o.Directory, o.State = ha.ReadyDirectory, p.state
	o.Open, o.Promoted, o.Stopped = d.runtimeConfig.open, d.runtimeConfig.promoted, a.stopped
	if a.stopped != nil {
		o.Handed = a.stopped.Epoch
	}
	if up := d.runtimeConfig.upstream; up.set {
		o.Upstream, o.Address = w.nameOf(h, up), w.hosts[up.host].name
	}
	o.Signal = p.signal
	if p.state == ha.Down {
		if a.downSince == 0 {
			a.downSince = w.now
		}
		o.Crashed, o.DownFor = d.runtimeConfig.started, w.now-a.downSince
	} else {
		a.downSince = 0
	}
	w.observeStarved(h, &o)
	if p.stopping || o.State != ha.Running {
		a.atEnd = 0
		if p.stopping {
			o.State = ha.Starting
		}
		o.Timeline = p.checkpoint
		if p.clean {
			o.Timeline = p.timeline()
		}
		o.Progress = uint64(p.replayed)
		if a.op.active && (a.op.step.Do == ha.Rewind || a.op.step.Do == ha.CopyData) && x.stalled <= w.now {
			o.Progress += uint64(w.now / time.Second) // bytes that are read and written
		}
		if p.state == ha.Down && p.log.end() < d.noted && !planted.IncarnationKept.On() {
			o.Trouble = "an older state of it was put back"
		}
		o.Open = o.Open && o.State != ha.Down
		return o
	}
	for _, incarnation := range p.slots {
		o.Slots = append(o.Slots, incarnation.Slot())
	}
	slices.Sort(o.Slots)
	o.Timeline = p.timeline()
	o.History = p.log.history(p.replayed)
	o.Parent = o.History.Parent()
	o.Replayed = model.LSN(p.replayed)
	o.Senders = w.sendersOf(h)
	if p.primary {
		w.observePrimary(h, &o)
	} else {
		w.observeStandby(h, &o)
	}
	return o
}

// observeStarved: a standby that waits for more log is asked for nothing; after a while its files are read instead.
func (w *World) observeStarved(h int, o *ha.Observed) {
	a, p := &w.hosts[h].agent, &w.hosts[h].pg
	switch {
	case !p.starved() && !p.unready():
		a.starved = 0
	case a.unasked == p.pid && o.Upstream == "" && w.receiverOf(h) < 0:
		o.State, o.Unasked = ha.Running, true
	case a.starved == 0:
		a.starved = w.now
	case w.now-a.starved >= starvedFor:
		if o.Starved = w.now - a.starved; w.receiverOf(h) >= 0 {
			o.Receiver = "connects"
		}
	}
}

func (w *World) nameOf(h int, up target) string {
	return w.hosts[h].agent.self.Incarnation.MemberName(up.epoch)
}

func (w *World) observeStandby(h int, o *ha.Observed) {
	x := &w.hosts[h]
	a, p := &x.agent, &x.pg
	o.End, o.PrimaryEnd, o.Paused = p.log.position(p.flushed), model.LSN(p.primaryEnd), p.paused
	receiver := w.receiverOf(h)
	if receiver >= 0 {
		c := &w.conns[receiver]
		o.Receiver = c.incarnation.MemberName(c.epoch)
	}
	switch {
	case !x.disk.runtimeConfig.upstream.set:
		o.Upstream = "" // what is in force counts: what was written last may not have reached the server
		if p.conf.upstream.set {
			o.Upstream = w.nameOf(h, p.conf.upstream)
		}
	case p.alone:
		o.Upstream = "none before a restart"
	}
	if p.atEnd() && receiver < 0 {
		a.atEnd++
	} else {
		a.atEnd = 0
	}
	o.AtEnd = a.atEnd > 1
	switch {
	case p.streamed:
		o.Position = o.End
	case o.AtEnd, planted.PositionTooLow.On():
		o.Position = p.log.position(p.replayed)
	}
	o.Progress = uint64(p.replayed) + uint64(p.flushed)
}

func (w *World) observePrimary(h int, o *ha.Observed) {
	x := &w.hosts[h]
	a, p := &x.agent, &x.pg
	o.Primary = true
	o.End = p.log.position(p.flushed)
	o.Position = o.End
	o.Progress = uint64(p.flushed)
	o.Checkpoint = p.checkpoint
	o.Names = model.SyncRule{Standbys: w.rules[p.conf.names].members, Acks: w.rules[p.conf.names].acks}
	if len(p.waiting) > 0 {
		o.Waiting = time.Millisecond + w.longestWait(p)
	}
	if a.confirmed != nil && a.pid == p.pid {
		o.Confirmed = a.confirmed
	}
	o.Unbroken = a.promoted == p.pid && !x.disk.runtimeConfig.lax
}

// sendersOf are the members that stream from a server.
func (w *World) sendersOf(h int) (senders []ha.Sender) {
	for i := range w.conns {
		if c := &w.conns[i]; c.sending && int(c.up) == h {
			senders = append(senders, ha.Sender{Incarnation: c.incarnation, Epoch: w.epochOf(h, c), Streaming: c.streaming, Flushed: model.LSN(c.flushed), Replied: int64(c.replied)})
		}
	}
	slices.SortFunc(senders, func(a, b ha.Sender) int {
		if a.Incarnation < b.Incarnation {
			return -1
		}
		return 1
	})
	return senders
}

// longestWait is that of the commits of a server, as its clock has it.
func (w *World) longestWait(p *postgres) time.Duration {
	for _, c := range p.waiting {
		if since := w.oracle.waitingSince(c.id); since <= w.now {
			return w.now - since
		}
	}
	return 0
}
