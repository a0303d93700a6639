package control

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// ControlData reads pg_control. The file lags behind the data while PostgreSQL runs and after a crash.
func (i *Instance) ControlData(ctx context.Context) (ControlData, error) {
	data, err := untrusted.ReadFile(i.file("global/pg_control"))
	if err != nil {
		return ControlData{}, err
	}
	if i.Version.Major > config.NewestMajor { // the layout of the file is unknown
		return i.runControlData(ctx)
	}
	return ParseControlData(data)
}

// runControlData takes the fields from pg_controldata, which is much slower than reading the file. It fails unless all
// are present.
func (i *Instance) runControlData(ctx context.Context) (c ControlData, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := i.runTool(ctx, "/", nil, "pg_controldata", "-D", i.PGData())
	if err != nil {
		return c, err
	}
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
		SystemID: fmt.Sprint(number("Database system identifier")), State: fields["Database cluster state"],
		Timeline:   model.Timeline(number("Latest checkpoint's TimeLineID")),
		Checkpoint: lsn("Latest checkpoint location"), Redo: lsn("Latest checkpoint's REDO location"),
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
	}
	check("Database cluster state", slices.Contains(controlStates, c.State))
	return c, err
}

// controlVersions holds the supported values of PG_CONTROL_VERSION: PostgreSQL 13 to 16, 17 and 18. The
// fields read here have the same offsets in all of them.
var controlVersions = map[uint32]bool{1300: true, 1700: true, 1800: true}

// controlStates maps DBState values to the names that pg_controldata prints.
var controlStates = []string{
	"starting up", "shut down", "shut down in recovery", "shutting down", "in crash recovery", "in archive recovery",
	"in production",
}

// ParseControlData parses pg_control as written by a 64-bit build in native byte order. The layout is
// ControlFileData in PostgreSQL's catalog/pg_control.h. The CRC is not verified.
func ParseControlData(data []byte) (ControlData, error) {
	const end = 200
	if len(data) < end {
		return ControlData{}, fmt.Errorf("pg_control is truncated: %d bytes", len(data))
	}
	number := func(at int) uint32 { return binary.NativeEndian.Uint32(data[at:]) }
	lsn := func(at int) model.LSN { return model.LSN(binary.NativeEndian.Uint64(data[at:])) }
	if version := number(8); !controlVersions[version] {
		return ControlData{}, fmt.Errorf("unsupported pg_control version %d", version)
	}
	state := number(16)
	if int(state) >= len(controlStates) {
		return ControlData{}, fmt.Errorf("unknown state %d in pg_control", state)
	}
	return ControlData{
		SystemID: fmt.Sprint(binary.NativeEndian.Uint64(data)), State: controlStates[state],
		Timeline: model.Timeline(number(48)), Checkpoint: lsn(32), Redo: lsn(40),
		MinRecovery: model.Position{LSN: lsn(136), Timeline: model.Timeline(number(144))},
		PrimaryLimits: map[string]int{
			"max_connections":           int(number(180)),
			"max_worker_processes":      int(number(184)),
			"max_wal_senders":           int(number(188)),
			"max_prepared_transactions": int(number(192)),
			"max_locks_per_transaction": int(number(196)),
		},
	}, nil
}

// Clean reports whether PostgreSQL was shut down cleanly. A former primary that was stopped during crash
// recovery also shows "shut down in recovery", but has no minimum recovery point and does not count as clean.
func (c ControlData) Clean() bool {
	return c.State == "shut down" || c.State == "shut down in recovery" && c.MinRecovery.LSN > 0
}

// SwitchedAt returns the end of the last segment with commits, if a primary has completed it at a clean shutdown. While
// archive_mode is on, PostgreSQL switches to a new segment for the shutdown checkpoint.
func (c ControlData) SwitchedAt() (end model.LSN, complete bool) {
	const smallestSegment, firstRecord = 1 << 20, 40 // SizeOfXLogLongPHD; other pages have 24 bytes of header
	return c.Checkpoint - firstRecord, c.State == "shut down" && c.Checkpoint%smallestSegment == firstRecord
}
