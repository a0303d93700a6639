package sim

import (
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// This file mirrors raftstore/stall.go and node/diskfault.go, for Options.RaftOnDataDisk.

// resignAfter is how long a Raft leader waits for a write before it falls silent.
const resignAfter = 2 * time.Second

// raftStalled reports whether a server cannot write its Raft log.
func (w *World) raftStalled(s int) bool { return w.RaftOnDataDisk && w.hosts[s].stalledUntil > w.now }

// testWritePending returns how long the daemon on h has waited for its test write.
func (w *World) testWritePending(h int) time.Duration {
	if x := &w.hosts[h]; w.raftStalled(h) && x.testWriteAt != 0 {
		return w.now - x.testWriteAt
	}
	return 0
}

// writingMajority reports whether a majority of the servers can write and is connected to server.
func (w *World) writingMajority(server int) bool {
	with := 0
	for s := range servers {
		if !w.raftStalled(s) && w.raft.wiped != s+1 && w.running(s) && w.reaches(s, server) && w.reaches(server, s) {
			with++
		}
	}
	return with > servers/2
}

// canAppend reports whether server could win an election and commit an entry. Heartbeats need no disk, so hasQuorum
// does not imply that.
func (w *World) canAppend(server int) bool {
	return w.hasQuorum(server) && !w.raftStalled(server) && w.writingMajority(server)
}

// resignIfStalled ends the term of a Raft leader that cannot write while the others can.
func (w *World) resignIfStalled() {
	if s := w.raft.leader; s >= 0 && w.testWritePending(s) >= resignAfter && w.writingMajority(s) {
		w.tracef(s, "gives up Raft leadership")
		w.raft.leader = -1
	}
}

// checkDisk is the part of a health check that reports a stalled disk and fences its instance.
func (w *World) checkDisk(h int) {
	x := &w.hosts[h]
	if !w.raftStalled(h) {
		if x.testWriteAt != 0 && w.now-x.testWriteAt > ha.DiskStallTimeout {
			x.agent.probe = nil
		}
		x.testWriteAt = 0
	} else if x.testWriteAt == 0 {
		x.testWriteAt = w.now
	}
	if w.testWritePending(h) < ha.DiskStallTimeout || !x.agent.assigned {
		return
	}

	faults := model.DiskFaults{{State: model.DiskStalled}, {State: model.DiskStalled, Instance: x.agent.self.Name}}
	w.sendDiskFaults(h, faults)
	l := &w.localState(h).leadership
	if x.pg.state != ha.Down && ha.MustKill(l, x.agent.self.Incarnation, model.DiskStalled, x.agent.observed.Primary) {
		w.tracef(h, "kills PostgreSQL")
		w.exitPostgres(h, false, false)
	}
}

func (w *World) sendDiskFaults(h int, faults model.DiskFaults) {
	for s := range servers {
		if w.running(s) && w.reaches(h, s) && w.reaches(s, h) {
			w.hosts[s].heartbeats.RecordDiskFaults(w.hosts[h].name, faults)
		}
	}
}
