package model

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// LSN is a byte position in the WAL. Zero means unknown, like PostgreSQL's InvalidXLogRecPtr.
type LSN uint64

// ParseLSN parses the text form of pg_lsn, such as "16/B374D848". Errors have CodeInvalid.
func ParseLSN(s string) (LSN, error) {
	high, low, ok := strings.Cut(s, "/")
	h, err1 := strconv.ParseUint(high, 16, 32)
	l, err2 := strconv.ParseUint(low, 16, 32)
	if !ok || err1 != nil || err2 != nil {
		return 0, Errorf(CodeInvalid, "invalid LSN %q: expected a value such as 16/B374D848", s)
	}
	return LSN(h<<32 | l), nil
}

// String returns the text form of pg_lsn.
func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// MarshalText implements encoding.TextMarshaler.
func (l LSN) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *LSN) UnmarshalText(text []byte) error {
	parsed, err := ParseLSN(string(text))
	if err != nil {
		return err
	}
	*l = parsed
	return nil
}

// Timeline is a PostgreSQL timeline ID; zero means unknown. The store allocates all IDs after the first, so
// that two promotions never use the same one.
type Timeline uint32

// Position is a point in a cluster's WAL. Positions are ordered by timeline, then by LSN. The zero value
// means unknown.
type Position struct {
	Timeline Timeline `json:"timeline,omitempty"`
	LSN      LSN      `json:"lsn"`
}

// Known reports whether both the timeline and the LSN are set.
func (p Position) Known() bool { return p.Timeline != 0 && p.LSN != 0 }

// Compare returns -1, 0 or +1 if p is before, equal to or after q.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Timeline, q.Timeline), cmp.Compare(p.LSN, q.LSN))
}

// String formats p as "3@16/B374D848", or as "unknown".
func (p Position) String() string {
	if !p.Known() {
		return "unknown"
	}
	return fmt.Sprintf("%d@%s", p.Timeline, p.LSN)
}

// TimelineSwitch is one line of a timeline history file: Timeline ended at End, where its child began.
type TimelineSwitch struct {
	Timeline Timeline `json:"timeline"`
	End      LSN      `json:"end"`
}

// TimelineHistory is the content of a timeline history file: the ancestors of a timeline, oldest first.
type TimelineHistory []TimelineSwitch

// ParseHistory parses a timeline history file, whose format is defined in PostgreSQL's
// src/backend/access/transam/timeline.c. Errors never quote the input, which could be the target of a
// symbolic link that the daemon followed as root.
func ParseHistory(text string) (TimelineHistory, error) {
	var h TimelineHistory
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) == 0 || strings.HasPrefix(f[0], "#") {
			continue
		}

		if len(f) < 2 {
			return nil, errors.New("invalid timeline history: missing switch point")
		}
		t, err := strconv.ParseUint(f[0], 10, 32)
		if err != nil {
			return nil, errors.New("invalid timeline history: malformed timeline ID")
		}
		end, err := ParseLSN(f[1])
		if err != nil {
			return nil, errors.New("invalid timeline history: malformed switch point")
		}
		if p := h.Parent(); Timeline(t) <= p.Timeline {
			return nil, errors.New("invalid timeline history: timeline IDs are not increasing")
		}
		h = append(h, TimelineSwitch{Timeline: Timeline(t), End: end})
	}

	// A recovery that stops on an ancestor of its target timeline lists timelines that it never reached, with later
	// switch points. PostgreSQL reads the entries from the last one, so these timelines are empty.
	for i := len(h) - 2; i >= 0; i-- {
		h[i].End = min(h[i].End, h[i+1].End)
	}
	return h, nil
}

// EndOf returns the switch point of timeline t and whether t is an ancestor.
func (h TimelineHistory) EndOf(t Timeline) (LSN, bool) {
	for _, s := range h {
		if s.Timeline == t {
			return s.End, true
		}
	}
	return 0, false
}

// Parent returns the last entry, or the zero value if the history is empty.
func (h TimelineHistory) Parent() TimelineSwitch {
	if len(h) == 0 {
		return TimelineSwitch{}
	}
	return h[len(h)-1]
}

// TimelineOrigin identifies the promotion that created a timeline. Two promotions at the same position can produce the
// same ID and history file, but the first WAL record of each holds the time in microseconds.
type TimelineOrigin struct {
	Timeline Timeline `json:"timeline"`
	Checksum uint32   `json:"checksum"` // of that record
}
