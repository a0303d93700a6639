package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
)

const unitDir = "/etc/systemd/system"

// blocker is the drop-in that keeps a unit from starting, by a condition that its own existence fails. Masking would
// not do: a unit whose file is in unitDir cannot be masked.
const blocker = `# pgctl has adopted this cluster as %s. pgctl release removes this file.
[Unit]
ConditionPathExists=!%s
`

func blockerOf(unit string) string {
	return filepath.Join(unitDir, strings.TrimSuffix(filepath.Base(unit), ".service")+".service.d", "pgctl-adopted.conf")
}

// blockUnits keeps units from being started, by a boot or by configuration management. It stops none.
//
//nolint:forbidigo // root's directories
func blockUnits(ctx context.Context, units []string, cluster string) error {
	for _, unit := range units {
		path := blockerOf(unit)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		err := durable.Options{Mode: 0o644}.WriteFile(path, fmt.Appendf(nil, blocker, cluster, path))
		if err := errors.Join(err, durable.SyncDirs(unitDir)); err != nil {
			return err
		}
	}
	return reloadUnits(ctx, units)
}

//nolint:forbidigo // root's directories
func unblockUnits(ctx context.Context, units []string) error {
	var changed []string
	for _, unit := range units {
		path := blockerOf(unit)
		err := os.Remove(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := errors.Join(err, durable.SyncDirs(filepath.Dir(path))); err != nil {
			return err
		}

		_ = os.Remove(filepath.Dir(path)) // unless it has other drop-ins
		changed = append(changed, unit)
	}
	return reloadUnits(ctx, changed)
}

func reloadUnits(ctx context.Context, changed []string) error {
	if len(changed) == 0 {
		return nil
	}
	return run(ctx, "systemctl", "daemon-reload")
}

func activeUnits(ctx context.Context, units []string) []string {
	isInactive := func(unit string) bool { return systemctl(ctx, "is-active", unit) != nil }
	return slices.DeleteFunc(slices.Clone(units), isInactive)
}

// systemctl applies a verb to units, if there are any.
func systemctl(ctx context.Context, verb string, units ...string) error {
	if len(units) == 0 {
		return nil
	}
	return run(ctx, "systemctl", append([]string{verb, "--"}, units...)...)
}

func run(ctx context.Context, program string, args ...string) error {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput() //nolint:forbidigo // systemd's output
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(out))
	}
	return nil
}
