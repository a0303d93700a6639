package sim

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// record is a WAL record. Its ID is unique and preserved by replication, so histories can be compared by
// content.
type record struct {
	id       uint32
	timeline model.Timeline
}

// wal is the complete WAL of a data directory. A position is the 1-based index of a record.
type wal struct {
	records  []record
	switches []model.TimelineSwitch // shared with views; never modified in place
}

func (l *wal) end() int { return len(l.records) }

// systemID returns the system identifier, which is the ID of the first record.
func (l *wal) systemID() string {
	if l.end() == 0 {
		return ""
	}
	return fmt.Sprint(l.records[0].id)
}

func (l *wal) timelineAt(position int) model.Timeline {
	if position == 0 {
		return 1
	}
	return l.records[position-1].timeline
}

func (l *wal) position(at int) model.Position {
	return model.Position{Timeline: l.timelineAt(at), LSN: model.LSN(at)}
}

func (l *wal) append(r record) {
	if n := l.end(); n > 0 && l.timelineAt(n) != r.timeline {
		l.switches = append(slices.Clip(l.switches), model.TimelineSwitch{Timeline: l.timelineAt(n), End: model.LSN(n)})
	}
	l.records = append(l.records, r)
}

// truncate discards the records after position at.
func (l *wal) truncate(at int) {
	l.records = l.records[:at]
	l.switches = slices.Clone(l.history(at))
}

// history returns the timeline history as of position at.
func (l *wal) history(at int) model.TimelineHistory {
	n := len(l.switches)
	for n > 0 && int(l.switches[n-1].End) >= at {
		n--
	}
	return l.switches[:n:n]
}

// origins identifies the timelines up to position at by their first records.
func (l *wal) origins(at int) (origins []model.TimelineOrigin) {
	for _, s := range l.history(at) {
		first := l.records[s.End]
		origins = append(origins, model.TimelineOrigin{Timeline: first.timeline, Checksum: first.id})
	}
	return origins
}

// has reports whether the record at position has the given ID.
func (l *wal) has(id uint32, position int) bool {
	return position <= l.end() && l.records[position-1].id == id
}

// commonPrefix returns the last position up to which l and other are identical.
func (l *wal) commonPrefix(other *wal) int {
	n := min(l.end(), other.end())
	for i := range n {
		if l.records[i] != other.records[i] {
			return i
		}
	}
	return n
}

// corrupt models an interrupted pg_rewind: l gets the source's positions, but invalid content after common.
func (l *wal) corrupt(common int, source *wal) {
	l.copyFrom(source, source.end())
	for i := common; i < l.end(); i++ {
		l.records[i].id = 0
	}
}

// copyFrom replaces l with the first upTo records of other.
func (l *wal) copyFrom(other *wal, upTo int) {
	l.records = append(l.records[:0:0], other.records[:upTo]...)
	l.switches = slices.Clone(other.history(upTo))
}

// timelines is a bit set of timeline IDs. IDs from 1024 on are ignored.
type timelines [16]uint64

func (s *timelines) has(t model.Timeline) bool { return int(t/64) < len(s) && s[t/64]&(1<<(t%64)) != 0 }

func (s *timelines) add(t model.Timeline) {
	if int(t/64) < len(s) {
		s[t/64] |= 1 << (t % 64)
	}
}

func (s timelines) upTo(last model.Timeline) timelines {
	for i := range s {
		switch from := model.Timeline(i) * 64; {
		case from > last:
			s[i] = 0
		case last-from < 63:
			s[i] &= 1<<(last-from+1) - 1
		}
	}
	return s
}
