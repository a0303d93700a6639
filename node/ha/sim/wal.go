package sim

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

// record is one record of a write-ahead log. Its number is drawn when it is written, and a copy keeps
// it, so that histories can be compared for what they are and not for their lengths.
type record struct {
	id       uint32
	timeline model.Timeline
}

// wal is the log that a data directory stands for: what is applied to its pages, then what follows. The
// position of a record is its number in the log, from 1.
type wal struct {
	records  []record
	switches []model.TimelineSwitch // never changed in place: views share it
}

func (l *wal) end() int { return len(l.records) }

// systemID identifies the cluster of a log: no other begins with its first record.
func (l *wal) systemID() string {
	if l.end() == 0 {
		return ""
	}
	return fmt.Sprint(l.records[0].id)
}

// timelineAt is the timeline of a position.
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

// truncate forgets what follows a position.
func (l *wal) truncate(at int) {
	l.records = l.records[:at]
	l.switches = slices.Clone(l.history(at))
}

// history is the ancestry of the timeline at a position.
func (l *wal) history(at int) model.TimelineHistory {
	n := len(l.switches)
	for n > 0 && int(l.switches[n-1].End) >= at {
		n--
	}
	return l.switches[:n:n]
}

// has says whether a record is in the log; a record keeps its position in every log.
func (l *wal) has(id uint32, position int) bool {
	return position <= l.end() && l.records[position-1].id == id
}

// commonPrefix is the end of what two logs share.
func (l *wal) commonPrefix(other *wal) int {
	n := min(l.end(), other.end())
	for i := range n {
		if l.records[i] != other.records[i] {
			return i
		}
	}
	return n
}

// corrupt is what an interrupted rewind leaves: segments of the source, and pages that are not its pages.
func (l *wal) corrupt(common int, source *wal) {
	l.copyFrom(source, source.end())
	for i := common; i < l.end(); i++ {
		l.records[i].id = 0
	}
}

// copyFrom takes over another log up to a position.
func (l *wal) copyFrom(other *wal, upTo int) {
	l.records = append(l.records[:0:0], other.records[:upTo]...)
	l.switches = slices.Clone(other.history(upTo))
}

// timelines is a set of numbers, a bit each; higher ones than it can hold are never in it.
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
