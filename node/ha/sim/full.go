package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// A full disk is that of the data, and of what the agent keeps beside them. Some things still fit: a server goes on in a
// segment that it has recycled, and ends when it needs another one.

// fill leaves no room on a host's disk for a while.
func (w *World) fill(h int) {
	w.hosts[h].full = max(w.hosts[h].full, w.now+w.long())
}

// cramped says whether something that needs room on a host's disk does not get it now.
func (w *World) cramped(h int) bool { return w.hosts[h].full > w.now && w.n(3) == 0 }

// errorOrEnd is what becomes of a client's write without room: an error, or the end of the server.
func (w *World) errorOrEnd(h int) {
	if w.n(2) == 0 {
		w.count("server ended by a full disk")
		w.down(h, false, false)
	}
}

// glance is how often a world is looked at after everything healed.
const glance = 500 * time.Millisecond

// watchRoom notes what can be expected beside a disk that is full for ever. Nothing of its own instance, but that a leader which
// runs there hands over to one that streams from it. Not to one that was rewound and needs another record to take sessions (P12).
func (w *World) watchRoom() {
	if w.Lasting != FullDisk {
		return
	}
	now, h := w.raft.now(), w.broken-1
	l := &now.leadership
	heir := slices.ContainsFunc(w.conns, func(c conn) bool {
		x := &w.hosts[c.down]
		return c.sending && c.receiving && c.streaming && int(c.up) == h && c.epoch == l.Epoch &&
			now.instances[c.down].Desired == model.DesiredRunning && !(x.disk.local.Rewound && x.pg.starved())
	})
	if w.oracle.relievable += glance; !heir || l.Phase != model.Steady || l.Primary != now.incarnation(h) || !w.hosts[h].pg.primary {
		w.oracle.relievable = 0
	}
	if w.hopeless() != "" {
		w.oracle.despaired = w.now
	}
}

// reprieved says whether there has been hope only for a short time: what fits on a full disk is luck, and may come late.
func (w *World) reprieved() bool {
	return w.oracle.despaired > 0 && w.oracle.despaired < w.now && w.now < w.oracle.despaired+Bound
}
