package control

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// ControlData reads pg_control. The file lags behind the data while PostgreSQL runs and after a crash. It returns
// fs.ErrNotExist without a data directory, and fails if neither wal.ParseControlData nor, for a newer layout,
// pg_controldata can read the file.
func (h *Handle) ControlData(ctx context.Context) (wal.ControlData, error) {
	return readControlData(ctx, h.Files(), h.PGData(), func(ctx context.Context) (string, error) {
		return h.runTool(ctx, "/", nil, "pg_controldata", "-D", h.PGData())
	})
}

// ReadControlData is like [Handle.ControlData] for a data directory of the calling user that belongs to no instance.
// bin has the programs of its major version; without it, a newer layout is an error.
func ReadControlData(ctx context.Context, bin, pgdata string) (wal.ControlData, error) {
	return ReadControlDataAs(ctx, nil, bin, pgdata)
}

// ReadControlDataAs is like ReadControlData with the permissions of user, for whom nil stands for the calling one.
func ReadControlDataAs(ctx context.Context, user *syscall.Credential, bin, pgdata string) (wal.ControlData, error) {
	return readControlData(ctx, userfs.As(user), pgdata, func(ctx context.Context) (string, error) {
		if bin == "" { // one in PATH may be of another version, and would print wrong values
			return "", errors.New("upgrade pgctl")
		}
		cmd := exec.CommandContext(ctx, filepath.Join(bin, "pg_controldata"), "-D", pgdata)
		cmd.Env = []string{"LC_ALL=C"}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user}

		var out []byte
		err := process.WithoutNewPrivileges(func() (err error) {
			out, err = cmd.Output()
			return err
		})
		return string(out), err
	})
}

// readControlData runs pg_controldata, which is much slower than reading the file, only for a newer layout.
func readControlData(
	ctx context.Context, files userfs.Files, dataDir string, run func(context.Context) (string, error),
) (wal.ControlData, error) {
	data, err := files.ReadFile(filepath.Join(dataDir, pgdata.ControlFile))
	if err != nil {
		return wal.ControlData{}, err
	}

	c, unknown := wal.ParseControlData(data)
	if !errors.Is(unknown, wal.ErrNewerControl) {
		return c, unknown
	}

	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := run(ctx)
	if err != nil {
		return wal.ControlData{}, fmt.Errorf("%w: %w", unknown, err)
	}
	c, err = wal.ParseControlText(out)
	if err != nil {
		return wal.ControlData{}, fmt.Errorf("%w: %w", unknown, err)
	}
	return c, nil
}
