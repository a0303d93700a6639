package control

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

// ControlData reads pg_control. The file lags behind the data while PostgreSQL runs and after a crash. It returns
// fs.ErrNotExist without a data directory, and fails if neither ParseControlData nor, for a newer layout,
// pg_controldata can read the file.
func (i *Instance) ControlData(ctx context.Context) (ControlData, error) {
	return readControlData(ctx, i.Files(), i.PGData(), func(ctx context.Context) (string, error) {
		return i.runTool(ctx, "/", nil, "pg_controldata", "-D", i.PGData())
	})
}

// ReadControlData is like [Instance.ControlData] for a data directory of the calling user that belongs to no instance.
// bin has the programs of its major version; without it, a newer layout is an error.
func ReadControlData(ctx context.Context, bin, pgdata string) (ControlData, error) {
	return readControlData(ctx, userfs.Own, pgdata, func(ctx context.Context) (string, error) {
		if bin == "" { // one in PATH may be of another version, and would print wrong values
			return "", errors.New("upgrade pgctl")
		}
		cmd := exec.CommandContext(ctx, filepath.Join(bin, "pg_controldata"), "-D", pgdata)
		cmd.Env = []string{"LC_ALL=C"}
		out, err := cmd.Output()
		return string(out), err
	})
}

// readControlData runs pg_controldata, which is much slower than reading the file, only for a newer layout.
func readControlData(
	ctx context.Context, files userfs.Files, pgdata string, run func(context.Context) (string, error),
) (ControlData, error) {
	data, err := files.ReadFile(filepath.Join(pgdata, "global", "pg_control"))
	if err != nil {
		return ControlData{}, err
	}

	c, unknown := ParseControlData(data)
	if !errors.Is(unknown, errNewerControl) {
		return c, unknown
	}

	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := run(ctx)
	if err != nil {
		return ControlData{}, fmt.Errorf("%w: %w", unknown, err)
	}
	c, err = parseControlText(out)
	if err != nil {
		return ControlData{}, fmt.Errorf("%w: %w", unknown, err)
	}
	return c, nil
}

// parseControlText parses the output of pg_controldata. It fails unless all fields are present.
func parseControlText(out string) (c ControlData, err error) {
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
	}
	check("Database cluster state", slices.Contains(controlStates, c.State))
	return c, err
}

// checkpointSizes holds the size of the struct CheckPoint for the known values of PG_CONTROL_VERSION: PostgreSQL 13 to
// 16, 17, 18 and 19. Nothing else moves the fields that are read here.
var checkpointSizes = map[uint32]int{1300: 88, 1700: 88, 1800: 88, 1905: 96}

var errNewerControl = errors.New("pg_control is of a newer version than this pgctl knows")

// controlStates maps DBState values to the names that pg_controldata prints.
var controlStates = []string{
	"starting up", "shut down", "shut down in recovery", "shutting down", "in crash recovery", "in archive recovery",
	"in production",
}

// ParseControlData parses pg_control as written by a 64-bit build in native byte order. The layout is
// ControlFileData in PostgreSQL's catalog/pg_control.h. The CRC is not verified. It fails if data is truncated, or has
// an unknown version or state.
func ParseControlData(data []byte) (ControlData, error) {
	const end = 208
	if len(data) < end {
		return ControlData{}, fmt.Errorf("pg_control is truncated: %d bytes", len(data))
	}

	number := func(at int) uint32 { return binary.NativeEndian.Uint32(data[at:]) }
	lsn := func(at int) model.LSN { return model.LSN(binary.NativeEndian.Uint64(data[at:])) }

	version := number(8)
	size, known := checkpointSizes[version]
	if !known && version > slices.Max(slices.Collect(maps.Keys(checkpointSizes))) {
		return ControlData{}, fmt.Errorf("%w (%d)", errNewerControl, version)
	}
	if !known {
		return ControlData{}, fmt.Errorf("unsupported pg_control version %d", version)
	}

	state := number(16)
	if int(state) >= len(controlStates) {
		return ControlData{}, fmt.Errorf("unknown state %d in pg_control", state)
	}

	rest := 40 + size // what follows checkPointCopy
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
	const (
		smallestSegment = 1 << 20
		firstRecord     = 40 // SizeOfXLogLongPHD; other pages have 24 bytes of header
	)
	return c.Checkpoint - firstRecord, c.State == "shut down" && c.Checkpoint%smallestSegment == firstRecord
}
