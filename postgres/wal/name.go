package wal

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// TimelineSQL is an SQL expression of type bigint for the timeline on which a primary writes, which only the names of
// its segments reveal. It is an error on a standby.
const TimelineSQL = `('x' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8))::bit(32)::bigint`

// FileKind says what a file in pg_wal holds.
type FileKind int

// The kinds of files, from PostgreSQL's access/xlog_internal.h.
const (
	OtherFile      FileKind = iota
	Segment                 // 000000010000000A000000FF
	PartialSegment          // 000000010000000A000000FF.partial, the last one of a timeline
	BackupHistory           // 000000010000000A000000FF.00000028.backup
	History                 // 00000002.history
)

// File is the parsed name of a file in pg_wal.
type File struct {
	Name     string
	Kind     FileKind
	Timeline model.Timeline

	high, low uint32 // the upper half of the segment's LSNs, and its number among those that share it
}

// ParseName parses a file name without a directory. For one that PostgreSQL does not give, the Kind is OtherFile.
func ParseName(name string) File {
	timeline, rest, hasTimeline := cutNumber(name)
	if hasTimeline && rest == ".history" {
		return File{Name: name, Kind: History, Timeline: model.Timeline(timeline)}
	}

	high, rest, hasHigh := cutNumber(rest)
	low, suffix, hasLow := cutNumber(rest)
	kind := kindOfSuffix(suffix)
	if !hasTimeline || !hasHigh || !hasLow || kind == OtherFile {
		return File{Name: name}
	}
	return File{Name: name, Kind: kind, Timeline: model.Timeline(timeline), high: high, low: low}
}

// kindOfSuffix returns the kind of a file whose name is that of a segment followed by suffix.
func kindOfSuffix(suffix string) FileKind {
	switch suffix {
	case "":
		return Segment
	case ".partial":
		return PartialSegment
	}
	if _, rest, ok := cutNumber(suffix[1:]); suffix[0] == '.' && ok && rest == ".backup" {
		return BackupHistory
	}
	return OtherFile
}

// cutNumber parses the eight hexadecimal digits, in upper case, with which text begins.
func cutNumber(text string) (number uint32, rest string, ok bool) {
	const digits = 8
	if len(text) < digits || strings.Trim(text[:digits], "0123456789ABCDEF") != "" {
		return 0, "", false
	}
	n, err := strconv.ParseUint(text[:digits], 16, 32)
	return uint32(n), text[digits:], err == nil
}

// HasRecords reports whether f is a segment, complete or partial.
func (f File) HasRecords() bool { return f.Kind == Segment || f.Kind == PartialSegment }

// Start returns the first LSN of a segment, given its size in bytes.
func (f File) Start(size int64) model.LSN {
	return model.LSN(f.high)<<32 + model.LSN(f.low)*model.LSN(size)
}

// End returns the first LSN after a segment, given its size in bytes.
func (f File) End(size int64) model.LSN { return f.Start(size) + model.LSN(size) }

// Holds reports whether f is a segment, complete or partial, with the byte at lsn. size is in bytes.
func (f File) Holds(lsn model.LSN, size int64) bool {
	return f.HasRecords() && f.Start(size) <= lsn && lsn < f.End(size)
}

// MayHold reports whether Holds is true for any of the segment sizes that PostgreSQL allows.
func (f File) MayHold(lsn model.LSN) bool {
	for size := int64(minSegmentSize); size <= maxSegmentSize; size *= 2 {
		if f.Holds(lsn, size) {
			return true
		}
	}
	return false
}

// After reports whether a segment has higher LSNs than another, whatever their timelines.
func (f File) After(other File) bool {
	return f.high > other.high || (f.high == other.high && f.low > other.low)
}

// SegmentName returns the name of the segment of the given size in bytes that contains lsn.
func SegmentName(t model.Timeline, lsn model.LSN, size int64) string {
	return TimelineName(t) + SegmentSuffix(lsn, size)
}

// SegmentSuffix returns the part of SegmentName that is the same on every timeline.
func SegmentSuffix(lsn model.LSN, size int64) string {
	return fmt.Sprintf("%08X%08X", uint32(lsn>>32), int64(uint32(lsn))/size)
}

// PartialName returns the name that a promotion gives to the last segment of its parent timeline.
func PartialName(segment string) string { return segment + ".partial" }

// HistoryName returns the name of the history file of a timeline.
func HistoryName(t model.Timeline) string { return TimelineName(t) + ".history" }

// TimelineName returns the eight digits with which the names of a timeline's files begin.
func TimelineName(t model.Timeline) string { return fmt.Sprintf("%08X", uint32(t)) }

// ParseTimeline is the inverse of TimelineName. It returns false for any other text.
func ParseTimeline(name string) (model.Timeline, bool) {
	t, rest, ok := cutNumber(name)
	return model.Timeline(t), ok && rest == ""
}
