package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// ControlData holds the fields of pg_control that pgctl uses. Timeline, Checkpoint and Redo describe the last
// checkpoint.
type ControlData struct {
	SystemID    string
	State       string // "in production", "shut down", "shut down in recovery" …
	Timeline    model.Timeline
	Checkpoint  model.LSN
	Redo        model.LSN
	MinRecovery model.Position // minimum recovery point; zero if there is none
	// PrimaryLimits holds the primary's config.HotStandbyLimits as of the last replayed WAL.
	PrimaryLimits map[string]int

	BlockSize       int   // of a relation's pages, in bytes
	BlocksPerFile   int   // of a large relation
	SegmentSize     int64 // of the WAL, in bytes
	ChecksumVersion int   // 0 if pages have no checksums, 1 if all have
}

// controlLayout has what moves the fields of ControlFileData that are read here, in bytes.
type controlLayout struct {
	checkpointSize int // of the struct CheckPoint
	// Offsets from the end of checkPointCopy.
	segmentSize, checksumVersion int
}

// controlLayouts has the known values of PG_CONTROL_VERSION.
var controlLayouts = map[uint32]controlLayout{
	1300: {checkpointSize: 88, segmentSize: 100, checksumVersion: 124}, // PostgreSQL 13 to 16
	1700: {checkpointSize: 88, segmentSize: 100, checksumVersion: 124},
	1800: {checkpointSize: 88, segmentSize: 100, checksumVersion: 124},
	1905: {checkpointSize: 96, segmentSize: 104, checksumVersion: 128},
}

// ErrNewerControl means that only pg_controldata can read the file; see ParseControlText.
var ErrNewerControl = errors.New("pg_control is of a newer version than this pgctl knows")

// controlStates maps DBState values to the names that pg_controldata prints.
var controlStates = []string{
	"starting up", "shut down", "shut down in recovery", "shutting down", "in crash recovery", "in archive recovery",
	"in production",
}

// ParseControlData parses pg_control as written by a 64-bit build in native byte order. The layout is
// ControlFileData in PostgreSQL's catalog/pg_control.h. The CRC is not verified. It fails if data is truncated, or has
// an unknown version (ErrNewerControl, if it is newer) or state.
func ParseControlData(data []byte) (ControlData, error) {
	const end = 512 // PG_CONTROL_MAX_SAFE_SIZE
	if len(data) < end {
		return ControlData{}, fmt.Errorf("pg_control is truncated: %d bytes", len(data))
	}

	number := func(at int) uint32 { return binary.NativeEndian.Uint32(data[at:]) }
	lsn := func(at int) model.LSN { return model.LSN(binary.NativeEndian.Uint64(data[at:])) }

	version := number(8)
	layout, known := controlLayouts[version]
	if !known && version > slices.Max(slices.Collect(maps.Keys(controlLayouts))) {
		return ControlData{}, fmt.Errorf("%w (%d)", ErrNewerControl, version)
	}
	if !known {
		return ControlData{}, fmt.Errorf("unsupported pg_control version %d", version)
	}

	state := number(16)
	if int(state) >= len(controlStates) {
		return ControlData{}, fmt.Errorf("unknown state %d in pg_control", state)
	}

	rest := 40 + layout.checkpointSize // what follows checkPointCopy
	return ControlData{
		SystemID:    fmt.Sprint(binary.NativeEndian.Uint64(data)),
		State:       controlStates[state],
		Timeline:    model.Timeline(number(48)),
		Checkpoint:  lsn(32),
		Redo:        lsn(40),
		MinRecovery: model.Position{LSN: lsn(rest + 8), Timeline: model.Timeline(number(rest + 16))},
		PrimaryLimits: map[string]int{
			"max_connections":           int(number(rest + 52)),
			"max_worker_processes":      int(number(rest + 56)),
			"max_wal_senders":           int(number(rest + 60)),
			"max_prepared_transactions": int(number(rest + 64)),
			"max_locks_per_transaction": int(number(rest + 68)),
		},
		BlockSize:       int(number(rest + 88)),
		BlocksPerFile:   int(number(rest + 92)),
		SegmentSize:     int64(number(rest + layout.segmentSize)),
		ChecksumVersion: int(number(rest + layout.checksumVersion)),
	}, nil
}

// Clean reports whether PostgreSQL was shut down cleanly. A former primary that was stopped during crash
// recovery also shows "shut down in recovery", but has no minimum recovery point and does not count as clean.
func (c ControlData) Clean() bool {
	return c.State == "shut down" || (c.State == "shut down in recovery" && c.MinRecovery.LSN > 0)
}

// SwitchedAt returns the end of the last segment with commits, if a primary has completed it at a clean shutdown. While
// archive_mode is on, PostgreSQL switches to a new segment for the shutdown checkpoint.
func (c ControlData) SwitchedAt() (end model.LSN, complete bool) {
	return c.Checkpoint - SegmentHeaderSize, c.State == "shut down" && c.Checkpoint%minSegmentSize == SegmentHeaderSize
}

// ParseControlText parses the output of pg_controldata. It fails unless all fields are present.
func ParseControlText(out string) (c ControlData, err error) {
	fields := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}

	check := func(name string, ok bool) {
		if !ok && err == nil {
			err = fmt.Errorf("pg_controldata printed no valid %q", name)
		}
	}
	number := func(name string) uint64 {
		n, err := strconv.ParseUint(fields[name], 10, 64)
		check(name, err == nil)
		return n
	}
	lsn := func(name string) model.LSN {
		at, err := model.ParseLSN(fields[name])
		check(name, err == nil)
		return at
	}

	c = ControlData{
		SystemID:   fmt.Sprint(number("Database system identifier")),
		State:      fields["Database cluster state"],
		Timeline:   model.Timeline(number("Latest checkpoint's TimeLineID")),
		Checkpoint: lsn("Latest checkpoint location"),
		Redo:       lsn("Latest checkpoint's REDO location"),
		MinRecovery: model.Position{
			LSN:      lsn("Minimum recovery ending location"),
			Timeline: model.Timeline(number("Min recovery ending loc's timeline")),
		},
		PrimaryLimits: map[string]int{
			"max_connections":           int(number("max_connections setting")),
			"max_worker_processes":      int(number("max_worker_processes setting")),
			"max_wal_senders":           int(number("max_wal_senders setting")),
			"max_prepared_transactions": int(number("max_prepared_xacts setting")),
			"max_locks_per_transaction": int(number("max_locks_per_xact setting")),
		},
		BlockSize:       int(number("Database block size")),
		BlocksPerFile:   int(number("Blocks per segment of large relation")),
		SegmentSize:     int64(number("Bytes per WAL segment")),
		ChecksumVersion: int(number("Data page checksum version")),
	}
	check("Database cluster state", slices.Contains(controlStates, c.State))
	return c, err
}

// IsControlIntact reports whether pg_control has a word that is the CRC-32C of all before it. Its place depends on the
// version, but is within the first sector.
func IsControlIntact(control []byte) bool {
	for at := 256; at+4 <= min(len(control), 512); at += 4 {
		if crc32.Checksum(control[:at], castagnoli) == binary.NativeEndian.Uint32(control[at:]) {
			return true
		}
	}
	return false
}

// ReadSystemID reads the system identifier, which is the first field of pg_control in all versions. It returns the
// errors of io.ReadFull.
func ReadSystemID(control io.Reader) (string, error) {
	var id uint64
	if err := binary.Read(control, binary.NativeEndian, &id); err != nil {
		return "", err
	}
	return strconv.FormatUint(id, 10), nil
}
