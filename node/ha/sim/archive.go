package sim

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// archive occasionally copies an open primary's flushed WAL to the archive. Standbys have no archive_command,
// so one that is promoted outside pgctl archives nothing.
func (w *World) archive(h int) {
	p := &w.hosts[h].pg
	if !w.Archive && w.Repository == NoRepository && !mutation.RestoreAfterPromise.On() || !p.primary || !p.conf.open ||
		p.conf.names == namesBlocking || w.intN(3) > 0 {
		return
	}
	if w.archived == nil {
		w.archived = map[model.Timeline][]record{}
	}
	w.archived[p.timeline()] = slices.Clone(p.wal.records[:p.flushed])
}

// restoreFromArchive appends archived WAL to a standby that has no WAL receiver, and reports whether there
// was any. It restores only the timeline that the standby was checked against. Production is stricter: it
// also requires that the primary has removed the WAL.
func (w *World) restoreFromArchive(h int) bool {
	x := &w.hosts[h]
	p := &x.pg
	end := p.wal.end()
	first, last := p.wal.timelineAt(end), p.wal.timelineAt(end)+1
	if !mutation.RestoreAfterPromise.On() {
		// Restoring is permitted while the configured upstream is a primary, whatever settings the startup
		// process has loaded. The random failure models reaching the end of the archive.
		if !w.Archive || x.disk.runtimeConfig.upstream.epoch == 0 || w.intN(3) > 0 {
			return false
		}
		first = x.disk.local.MaxTimeline
		for _, r := range w.raft.latest().leadership.History {
			if r.Epoch == x.disk.local.PendingEpoch { // attached before the upstream was promoted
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
