package explore

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// record is a WAL record: the timeline (3 bits), the incarnation that wrote it (4 bits), and whether it is a
// client commit (1 bit). Together with its position it is unique, because a primary never writes a position
// twice.
type record uint8

func newRecord(timeline uint8, by incarnation, client bool) record {
	r := record(timeline<<5 | uint8(by)<<1)
	if client {
		r |= 1
	}
	return r
}

func (r record) timeline() uint8 { return uint8(r >> 5) }
func (r record) client() bool    { return r&1 != 0 }

// timeline returns the timeline of the record that ends at the given position.
func (n *node) timeline(at uint8) uint8 {
	if at == 0 {
		return 1
	}
	return n.wal[at-1].timeline()
}

// append writes and flushes a record on a primary.
func (n *node) append(r record) {
	n.wal[n.end] = r
	n.end++
	n.flushed = n.end
}

// truncate discards the WAL after the given position.
func (n *node) truncate(at uint8) {
	for i := at; i < maxWAL; i++ {
		n.wal[i] = 0
	}
	n.end, n.flushed = at, min(n.flushed, at)
}

// copyWAL replaces the WAL of n with the flushed WAL of other.
func (n *node) copyWAL(other *node) {
	n.truncate(0)
	copy(n.wal[:], other.wal[:other.flushed])
	n.end, n.flushed = other.flushed, other.flushed
}

func (n *node) has(a acked) bool { return a.at <= n.end && n.wal[a.at-1] == a.record }

// commonPrefix returns the number of leading records that n and o share.
func (n *node) commonPrefix(o *node) uint8 {
	at := uint8(0)
	for at < n.end && at < o.end && n.wal[at] == o.wal[at] {
		at++
	}
	return at
}

// history returns the timeline history up to the given position.
func history(wal *[maxWAL]record, at uint8) model.TimelineHistory {
	var h model.TimelineHistory
	for i := uint8(1); i < at; i++ {
		if wal[i].timeline() != wal[i-1].timeline() {
			h = append(h, model.TimelineSwitch{Timeline: model.Timeline(wal[i-1].timeline()), End: model.LSN(i)})
		}
	}
	return h
}

// parent returns the parent and switch point of the current timeline, or zeros if it has no parent.
func (n *node) parent() (timeline, left uint8) {
	for i := n.end; i > 1; i-- {
		if n.wal[i-1].timeline() != n.wal[i-2].timeline() {
			return n.wal[i-2].timeline(), i - 1
		}
	}
	return 0, 0
}

// switchPoint returns the position at which the WAL leaves timeline, or maxWAL+1 if it does not. The second
// result reports whether the WAL contains the timeline at all.
func (n *node) switchPoint(timeline, end uint8) (left uint8, on bool) {
	for i := range end {
		if n.wal[i].timeline() == timeline {
			on = true
		} else if on {
			return i, true
		}
	}
	return maxWAL + 1, on
}

// divergenceKey is the cache key for ha.CheckDivergence.
type divergenceKey struct {
	own, source  [maxWAL]record
	end, flushed uint8
	maxTimeline  uint8
}

// acceptsTimeline reports whether n was ever directed to timeline. It mirrors ha.Local.AcceptsTimeline.
func (s *store) acceptsTimeline(n *node, timeline uint8) bool {
	r := s.timeline(timeline)
	return timeline <= n.maxTimeline || r != nil && n.pendingEpoch != 0 && r.epoch == n.pendingEpoch
}

// resolvePendingEpoch records the new timeline once a standby that attached before the promotion has reached
// it.
func (s *state) resolvePendingEpoch(n *node) {
	if n.pendingEpoch == 0 {
		return
	}
	if own := n.timeline(n.end); own > n.maxTimeline && s.store.acceptsTimeline(n, own) {
		n.maxTimeline, n.pendingEpoch = own, 0
	}
}

// divergence compares the WAL of n with the flushed WAL of source, using ha.CheckDivergence.
func (e *engine) divergence(c *store, n, source *node) ha.Divergence {
	key := divergenceKey{
		own: n.wal, source: source.wal, end: n.end, flushed: source.flushed, maxTimeline: n.maxTimeline,
	}
	if own := n.timeline(n.end); c.acceptsTimeline(n, own) {
		key.maxTimeline = max(n.maxTimeline, own)
	}
	if divergence, known := e.divergences[key]; known {
		return divergence
	}
	status := ha.PostgresStatus{
		Timeline: model.Timeline(n.timeline(n.end)), Replayed: model.LSN(n.end), History: history(&n.wal, n.end),
	}
	local := ha.Local{MaxTimeline: model.Timeline(key.maxTimeline)}
	divergence, _ := ha.CheckDivergence(&model.Leadership{}, local, status, ha.Source{
		Timeline: model.Timeline(source.timeline(source.flushed)), End: model.LSN(source.flushed),
		History: history(&source.wal, source.flushed),
	})
	e.divergences[key] = divergence
	return divergence
}
