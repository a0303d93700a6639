package writer

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// ack is one acknowledged row.
type ack struct {
	id             int64
	instance       string
	timeline       string
	sent, received time.Duration // CLOCK_MONOTONIC
}

// timelineAcks summarizes the acknowledgements on one timeline. Every new or returning primary starts a
// timeline, so timelines order the primaries.
type timelineAcks struct {
	instances     []string
	firstReceived time.Duration
	lastSent      time.Duration
	lastID        int64
}

// monotonic reads CLOCK_MONOTONIC, which, unlike time.Time's monotonic reading, is comparable across
// processes.
func monotonic() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // never fails on Linux
	return time.Duration(now.Nano())
}

// recordAck adds an acknowledgement to its timeline and the journal. The caller must hold w.mu.
func (w *Writer) recordAck(a ack) {
	if w.config.Reverts != nil && w.config.Reverts() != w.reverts {
		w.reverts = w.config.Reverts()
		clear(w.timelines)
	}

	t := w.timelines[a.timeline]
	if t == nil {
		t = &timelineAcks{firstReceived: a.received}
		w.timelines[a.timeline] = t
	}

	if !slices.Contains(t.instances, a.instance) {
		t.instances = append(t.instances, a.instance)
	}
	t.firstReceived = min(t.firstReceived, a.received)
	if a.sent > t.lastSent {
		t.lastSent = a.sent
		t.lastID = a.id
	}

	if w.config.Journal != nil && w.journalErr == nil {
		_, w.journalErr = fmt.Fprintf(w.config.Journal, "%d %d %d %s %s\n",
			a.received, a.sent, a.id, a.instance, a.timeline)
	}
}

// overlaps describes each split brain observed: two instances writing on one timeline, or an acknowledged row
// that was sent after a newer timeline had acknowledged one. The caller must hold w.mu.
func (w *Writer) overlaps() []string {
	var found []string
	order := slices.Sorted(maps.Keys(w.timelines))
	for i, older := range order {
		old := w.timelines[older]
		if len(old.instances) > 1 {
			found = append(found, fmt.Sprintf("%v all wrote on timeline %s", old.instances, older))
		}
		for _, newer := range order[i+1:] {
			if by := old.lastSent - w.timelines[newer].firstReceived; by > 0 {
				found = append(found, fmt.Sprintf(
					"%v acknowledged row %d on timeline %s, sent %s after the first acknowledgement of %v on %s",
					old.instances, old.lastID, older, by, w.timelines[newer].instances, newer))
			}
		}
	}
	return found
}
