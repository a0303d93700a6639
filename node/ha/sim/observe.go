package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

const walWaitThreshold = 3 * time.Second // as in node/instance

// observe returns the state of the instance on h. It mirrors observer.observe in node/instance.
func (w *World) observe(h int) ha.Observation {
	x := &w.hosts[h]
	a, p, d := &x.agent, &x.pg, &x.disk
	o := ha.Observation{PostgresStatus: ha.PostgresStatus{Directory: ha.NoDirectory, State: ha.Absent}, Local: d.local}
	if w.usesLeases() {
		o.Guard = &ha.GuardState{Armed: x.guard.armed, Required: true}
	}
	if !p.exists {
		return o
	}
	o.Directory, o.State = ha.ReadyDirectory, p.state
	o.Open, o.Promoted, o.Stopped = d.runtimeConfig.open, d.runtimeConfig.promoted, a.stopped
	if a.stopped != nil {
		o.SwitchoverEpoch = a.stopped.Epoch
	}
	if up := d.runtimeConfig.upstream; up.set {
		o.Upstream, o.UpstreamAddress = w.memberName(h, up), w.hosts[up.host].name
	}
	o.StandbySignal = p.standbySignal
	o.Archive = w.askRepository(h)
	o.Acknowledged = a.acknowledged
	if p.state == ha.Down {
		if a.downSince == 0 {
			a.downSince = w.now
		}
		o.Crashed, o.DownFor = d.runtimeConfig.started, w.now-a.downSince
		o.OutOfMemory = o.Crashed && p.oomKilled && d.runtimeConfig.open
		o.Position = a.scannedEnd
	} else {
		a.downSince, a.scannedEnd = 0, model.Position{}
	}
	w.observeWALWait(h, &o)
	if p.stopping || o.State != ha.Running {
		a.replayDonePolls = 0
		if p.stopping {
			o.State = ha.Starting
		}
		o.Timeline = p.checkpoint
		if p.clean {
			o.Timeline = p.timeline()
		}
		o.Progress = uint64(p.replayed)
		if a.op.active && (a.op.step.Action == ha.Rewind || a.op.step.Action == ha.Clone) && x.stalledUntil <= w.now {
			o.Progress += uint64(w.now / time.Second) // stands for bytes of I/O
		}
		if p.state == ha.Down && p.wal.end() < d.recordedEnd && !mutation.IncarnationKept.On() {
			o.DirectoryError = "the data directory was rolled back"
		}
		o.Open = o.Open && o.State != ha.Down
		return o
	}
	for _, incarnation := range p.slots {
		o.Slots = append(o.Slots, incarnation.Slot())
	}
	slices.Sort(o.Slots)
	if w.LogicalSlot[h] {
		o.LogicalSlots = model.SlotReports{{Name: "feed", State: model.SlotUsable}}
	}
	o.Timeline = p.timeline()
	o.History = p.wal.history(p.replayed)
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

// observeWALWait handles a standby that cannot be queried because it needs more WAL to accept connections. It
// counts as running once its WAL files have been scanned.
func (w *World) observeWALWait(h int, o *ha.Observation) {
	a, p := &w.hosts[h].agent, &w.hosts[h].pg
	switch {
	case !p.needsWAL() && !p.awaitsConsistency():
		a.walWaitSince = 0
	case a.scannedPID == p.pid && o.Upstream == "" && w.receiverOf(h) < 0:
		o.State, o.NeedsWAL = ha.Running, true
	case a.walWaitSince == 0:
		a.walWaitSince = w.now
	case w.now-a.walWaitSince >= walWaitThreshold:
		if o.WALWait = w.now - a.walWaitSince; w.receiverOf(h) >= 0 {
			o.Receiver = "connects"
		}
	}
}

func (w *World) memberName(h int, up target) string {
	return w.hosts[h].agent.self.Incarnation.MemberName(up.epoch)
}

func (w *World) observeStandby(h int, o *ha.Observation) {
	x := &w.hosts[h]
	a, p := &x.agent, &x.pg
	o.End, o.PrimaryEnd, o.ReplayPaused = p.wal.position(p.flushed), model.LSN(p.primaryEnd), p.paused
	receiver := w.receiverOf(h)
	if receiver >= 0 {
		c := &w.conns[receiver]
		o.Receiver = c.incarnation.MemberName(c.epoch)
	}
	switch {
	case !x.disk.runtimeConfig.upstream.set:
		o.Upstream = "" // report the loaded setting, which may lag behind the files
		if p.conf.upstream.set {
			o.Upstream = w.memberName(h, p.conf.upstream)
		}
	case p.detached:
		o.Upstream = "none before a restart"
	}
	if p.atEnd() && receiver < 0 {
		a.replayDonePolls++
	} else {
		a.replayDonePolls = 0
	}
	if o.ReplayDone = a.replayDonePolls > 1; o.ReplayDone && !w.originsRemoved {
		o.Origins = p.wal.origins(p.replayed)
	}
	switch {
	case p.streamed:
		o.Position = o.End
	case o.ReplayDone, mutation.PositionTooLow.On():
		o.Position = p.wal.position(p.replayed)
	}
	o.Progress = uint64(p.replayed) + uint64(p.flushed)
}

func (w *World) observePrimary(h int, o *ha.Observation) {
	x := &w.hosts[h]
	a, p := &x.agent, &x.pg
	o.Primary = true
	o.End = p.wal.position(p.flushed)
	o.Position = o.End
	o.Progress = uint64(p.flushed)
	o.CheckpointTimeline = p.checkpoint
	o.SyncStandbys = model.SyncRule{Standbys: w.rules[p.conf.names].members, Acks: w.rules[p.conf.names].acks}
	if acknowledged := o.AcknowledgedWAL(p.conf.names == namesEmpty); acknowledged.Known() {
		a.acknowledged = acknowledged
	}
	o.Acknowledged = a.acknowledged
	if len(p.waiting) > 0 {
		o.CommitWait = time.Millisecond + w.longestWait(p)
	}
	if a.confirmed != nil && a.confirmedPID == p.pid {
		o.Confirmed = a.confirmed
	}
	o.UpSincePromotion = a.promotedPID == p.pid && !x.disk.runtimeConfig.syncUnverified
}

// sendersOf returns the WAL senders on h, sorted by incarnation.
func (w *World) sendersOf(h int) (senders []ha.WALSender) {
	for i := range w.conns {
		if c := &w.conns[i]; c.sending && int(c.up) == h {
			senders = append(senders, ha.WALSender{
				Incarnation: c.incarnation, Epoch: w.epochOf(h, c), Streaming: c.streaming,
				Flushed: model.LSN(c.flushed), ReplyTime: int64(c.replied),
			})
		}
	}
	slices.SortFunc(senders, func(a, b ha.WALSender) int {
		if a.Incarnation < b.Incarnation {
			return -1
		}
		return 1
	})
	return senders
}

// longestWait returns the age of the oldest waiting commit by PostgreSQL's clock.
func (w *World) longestWait(p *postgres) time.Duration {
	for _, c := range p.waiting {
		if since := w.oracle.waitingSince(c.id); since <= w.now {
			return w.now - since
		}
	}
	return 0
}
