package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// BackupSuffix is appended to the name of the backup made when pgctl first replaces a file.
const BackupSuffix = ".before-pgctl"

// staleDir holds a marker for each unit that needs a restart, so that an interrupted run does not lose track
// of it. A reboot restarts all units and clears the directory.
const staleDir = "/run/pgctl-setup"

// systemDirs are where package managers, systemctl, useradd and localedef write. Any can be a file system of its own.
var systemDirs = []string{
	"/", "/etc", "/opt", "/usr", "/usr/local", "/var", "/var/cache", "/var/lib", "/var/lib/pgsql", "/var/lib/postgresql",
	"/var/log",
}

// Apply executes a step on the local host, and makes its effects survive a power loss, also those of other programs. An
// interrupted step can be repeated. If a command fails, the error has the last lines of its output. An unknown step or
// a relative path is CodeInvalid. It calls ResetUmask.
func Apply(ctx context.Context, s Step) error {
	ResetUmask()
	if err := markStale(s.affectedUnits()); err != nil {
		return err
	}

	err := s.execute(ctx)
	if s.Kind == Reboot { // the shutdown syncs, and would not wait for the answer
		return err
	}
	// A step that has failed may have done a part, which the next run finds in place and does not repeat.
	synced := durable.SyncFileSystems(s.writtenPaths()...)
	return cmp.Or(err, synced)
}

// writtenPaths returns a path on each file system that s may write to.
func (s Step) writtenPaths() []string {
	paths := slices.Clone(systemDirs)
	if filepath.IsAbs(s.Path) {
		paths = append(paths, s.Path)
	}
	if s.File != nil && filepath.IsAbs(s.File.Path) {
		paths = append(paths, s.File.Path)
	}
	return paths
}

func (s Step) execute(ctx context.Context) error {
	switch s.Kind {
	case RepairMode:
		return OpenPath(s.Path)
	case AddUser:
		return addPostgresUser(ctx)
	case AddPGDG:
		return addPGDG(ctx)
	case InstallPostgres:
		return installPostgres(ctx, s.Packages, s.Majors)
	case InstallLocale:
		return installLocale(ctx)
	case InstallPgBouncer:
		return installPgBouncer(ctx)
	case InstallExtensions:
		return installExtensions(ctx, s.Packages)
	case InstallXFS:
		return installXFS(ctx)
	case LoadPolicy:
		return loadPolicy(ctx)
	case InstallBinary:
		return installBinary()
	case WriteFile:
		return writeFile(s.File)
	case StartUnit:
		return startUnit(ctx, s.Unit)
	case RemovePreviousBinary:
		return ignore(os.Remove(PreviousBinaryPath), fs.ErrNotExist)
	case RestoreBinary:
		return os.Rename(PreviousBinaryPath, BinaryPath)
	case UpgradePostgres:
		return upgradePostgres(ctx)
	case DisableUnits:
		return disableUnits(ctx)
	case StopUnits:
		return stopUnits(ctx)
	case SetStateAside:
		return setStateAside(ctx, s.Path)
	case RemoveProgram:
		return removeProgram(ctx)
	case LeaveAddress:
		return leaveAddress(ctx, s.Path)
	case Reboot:
		return run(ctx, "systemctl", "--no-block", "reboot")
	}
	return model.Errorf(model.CodeInvalid, "unknown step %q", s.Kind)
}

const (
	// lockedMessage is how apt 2.6 and its tools say that another process uses them, as on a machine that is still
	// updating itself. They have then changed nothing. dnf waits by itself.
	lockedMessage = "Could not get lock"
	lockPatience  = 10 * time.Minute
	lockInterval  = 2 * time.Second
)

// run runs a command, and repeats it while the package manager is locked. On failure the error includes the last lines
// of its output.
func run(ctx context.Context, binary string, args ...string) error {
	for began := time.Now(); ; {
		output, err := runOnce(ctx, binary, args)
		if err == nil {
			return nil
		}
		if strings.Contains(output, lockedMessage) && time.Since(began) < lockPatience &&
			clock.Sleep(ctx, lockInterval) == nil {
			continue
		}

		lines := strings.Split(strings.TrimSpace(output), "\n")
		tail := strings.Join(lines[max(0, len(lines)-3):], "; ")
		return fmt.Errorf("%s %s: %w: %s", binary, strings.Join(args, " "), err, tail)
	}
}

func runOnce(ctx context.Context, binary string, args []string) (string, error) {
	command := exec.CommandContext(ctx, binary, args...)
	// After any installation, needrestart would restart each service that has an outdated library.
	command.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "LC_ALL=C.UTF-8")
	var output bytes.Buffer
	command.Stdout = &output
	command.Stderr = &output
	err := command.Run()
	return output.String(), err
}

// installBinary copies the running executable to BinaryPath and keeps the old one at PreviousBinaryPath.
func installBinary() error {
	runningSum, err := fileSum("/proc/self/exe")
	if err != nil {
		return err
	}
	if installed, err := fileSum(BinaryPath); err == nil && installed != runningSum {
		before, err := os.Open(BinaryPath)
		if err != nil {
			return err
		}
		defer before.Close()
		if err := replaceFile(PreviousBinaryPath, 0o755, before); err != nil {
			return err
		}
	}

	from, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer from.Close()
	return replaceFile(BinaryPath, 0o755, from)
}

func writeFile(f *File) error {
	if f == nil || !filepath.IsAbs(f.Path) {
		return model.Errorf(model.CodeInvalid, "file path must be absolute")
	}
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
		return err
	}

	// Back up the original with a hard link, which preserves its metadata and never overwrites an earlier
	// backup.
	if err := ignore(os.Link(f.Path, f.Path+BackupSuffix), fs.ErrNotExist, fs.ErrExist); err != nil {
		return err
	}
	return replaceFile(f.Path, f.Mode, bytes.NewReader(f.Text))
}

// replaceFile atomically creates or replaces a file.
func replaceFile(path string, mode fs.FileMode, text io.Reader) error {
	options := durable.Options{Mode: mode}
	_, err := options.WriteFunc(path, func(w io.Writer) (int64, error) { return io.Copy(w, text) })
	return err
}

// startUnit enables and restarts a unit, and waits until systemd reports it as started.
func startUnit(ctx context.Context, unit string) error {
	if unit == DaemonUnit {
		if err := trustFiles(ctx); err != nil {
			return err
		}
		if err := tryUnprivileged(ctx, BinaryPath); err != nil {
			return unprivilegedFailure(err.Error())
		}
	}
	if err := run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	if err := run(ctx, "systemctl", "enable", "--quiet", unit); err != nil {
		return err
	}
	if err := run(ctx, "systemctl", "restart", unit); err != nil {
		return withLastWords(ctx, unit, err)
	}
	return ignore(os.Remove(filepath.Join(staleDir, unit)), fs.ErrNotExist)
}

// withLastWords adds what the program of a unit has printed last, since systemctl only says that it has failed.
func withLastWords(ctx context.Context, unit string, failure error) error {
	out, err := exec.CommandContext(ctx, "journalctl", "--output=cat", "--lines=3", "_SYSTEMD_UNIT="+unit).Output()
	if err != nil || len(out) == 0 {
		return failure
	}
	return fmt.Errorf("%w\nits log ends with:\n%s", failure, bytes.TrimSpace(out))
}

// affectedUnits returns the units that need a restart after s.
func (s Step) affectedUnits() []string {
	switch {
	case s.Kind == InstallBinary || s.Kind == RestoreBinary || s.Kind == LoadPolicy:
		return []string{GuardUnit, DaemonUnit}
	case s.Kind == WriteFile && s.File != nil:
		return s.File.RestartUnits
	}
	return nil
}

// markStale records that units need a restart. It must be called before their files are changed.
func markStale(units []string) error {
	if len(units) == 0 {
		return nil
	}
	err := os.MkdirAll(staleDir, 0o755)
	for _, unit := range units {
		err = errors.Join(err, os.WriteFile(filepath.Join(staleDir, unit), nil, 0o644))
	}
	return err
}

// ignore returns nil if err matches one of expected, and err otherwise.
func ignore(err error, expected ...error) error {
	if slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return err
}
