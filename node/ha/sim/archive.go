package sim

import (
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// archive copies the log of an open leader to where all can read it, a few records at a time. A standby, which can be open
// for reads, has no archive_command: one that is promoted by hand archives nothing.
func (w *World) archive(h int) {
	p := &w.hosts[h].pg
	if !w.Archive && !planted.RestoreCommandOn.On() || !p.primary || !p.conf.open || p.conf.names == namesBlocking || w.intN(3) > 0 {
		return
	}
	if w.archived == nil {
		w.archived = map[model.Timeline][]record{}
	}
	w.archived[p.timeline()] = slices.Clone(p.wal.records[:p.flushed])
}

// restoreFromArchive has a standby without receiver take what the archive has beyond the end of its own log: the log of the leader
// that it was compared with, while it has an upstream. pgctl lets it do so only when that leader has let go of its log.
func (w *World) restoreFromArchive(h int) bool {
	x := &w.hosts[h]
	p := &x.pg
	end := p.wal.end()
	first, last := p.wal.timelineAt(end), p.wal.timelineAt(end)+1
	if !planted.RestoreCommandOn.On() {
		// That the upstream is a leader is the permit; what the startup process still goes by does not count. An archive
		// ends somewhere.
		if !w.Archive || x.disk.runtimeConfig.upstream.epoch == 0 || w.intN(3) > 0 {
			return false
		}
		first = x.disk.local.Mark
		for _, r := range w.raft.latest().leadership.History {
			if r.Epoch == x.disk.local.Ahead { // it was compared before its leader was there
				first = r.Timeline
			}
		}
		last = first
	}
	for t := first; t <= last; t++ {
		if a := w.archived[t]; len(a) > end && a[end-1] == p.wal.records[end-1] {
			for _, r := range a[end:] {
				p.wal.append(r)
			}
			p.flushed = p.wal.end()
			w.count("restored from the archive")
			return true
		}
	}
	return false
}
