package host

import (
	"bytes"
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

	"github.com/pgctl/pgctl/node/model"
)

// Before is appended to the name under which a file is kept that was there before pgctl first replaced it.
const Before = ".before-pgctl"

// stale is the folder that names the units which run with something that was changed since they started. Whoever changes
// it may be interrupted before they are started anew. A boot starts all of them, and empties it.
const stale = "/run/pgctl-setup"

// Do carries out one step. It may be done again, also after it was broken off.
func Do(ctx context.Context, s Step) error {
	if err := noteStale(s.readers()); err != nil {
		return err
	}
	switch s.Do {
	case InstallPostgres:
		return installPostgres(ctx, s.Packages)
	case InstallProgram:
		return installProgram()
	case WriteFile:
		return writeFile(s.File)
	case StartUnit:
		return startUnit(ctx, s.Unit)
	case ForgetPrevious:
		return ignore(os.Remove(Previous), fs.ErrNotExist)
	case RestoreProgram:
		return os.Rename(Previous, Program)
	case UpgradePostgres:
		return upgradePostgres(ctx)
	case Reboot:
		return run(ctx, "systemctl", "--no-block", "reboot")
	}
	return model.Errorf(model.CodeInvalid, "there is no step %q", s.Do)
}

// run says what a program complained about when it fails.
func run(ctx context.Context, program string, args ...string) error {
	command := exec.CommandContext(ctx, program, args...)
	command.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C.UTF-8")
	var said bytes.Buffer
	command.Stdout, command.Stderr = &said, &said
	err := command.Run()
	if err == nil {
		return nil
	}
	lines := strings.Split(strings.TrimSpace(said.String()), "\n")
	return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.Join(lines[max(0, len(lines)-3):], "; "))
}

// installProgram puts the program that runs where the units look for it. The one before it stays beside.
func installProgram() error {
	own, err := sumOf("/proc/self/exe")
	if err != nil {
		return err
	}
	if installed, err := sumOf(Program); err == nil && installed != own {
		before, err := os.Open(Program)
		if err != nil {
			return err
		}
		defer before.Close()
		if err := replace(Previous, 0o755, before); err != nil {
			return err
		}
	}
	from, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer from.Close()
	return replace(Program, 0o755, from)
}

func writeFile(f *File) error {
	if f == nil || !filepath.IsAbs(f.Path) {
		return model.Errorf(model.CodeInvalid, "a file needs an absolute path")
	}
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
		return err
	}
	// What was there first is kept. A second link to the same file changes nothing about it, and is refused when there
	// is one.
	if err := ignore(os.Link(f.Path, f.Path+Before), fs.ErrNotExist, fs.ErrExist); err != nil {
		return err
	}
	return replace(f.Path, f.Mode, bytes.NewReader(f.Text))
}

// replace puts a file in place whole, or not at all.
func replace(path string, mode fs.FileMode, text io.Reader) error {
	next, err := os.CreateTemp(filepath.Dir(path), ".pgctl-*")
	if err != nil {
		return err
	}
	_, err = io.Copy(next, text)
	if err = errors.Join(err, next.Chmod(mode), next.Sync(), next.Close()); err == nil {
		err = os.Rename(next.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(next.Name()))
	}
	return nil
}

// startUnit returns when the unit runs, as far as it says so itself.
func startUnit(ctx context.Context, unit string) error {
	if err := run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	if err := run(ctx, "systemctl", "enable", "--quiet", unit); err != nil {
		return err
	}
	if err := run(ctx, "systemctl", "restart", unit); err != nil {
		return err
	}
	return ignore(os.Remove(filepath.Join(stale, unit)), fs.ErrNotExist)
}

// readers are the units that read what a step changes, when they start.
func (s Step) readers() []string {
	switch {
	case s.Do == InstallProgram || s.Do == RestoreProgram:
		return []string{Guard, Daemon}
	case s.Do == WriteFile && s.File != nil:
		return s.File.For
	}
	return nil
}

// noteStale says that units are to be started anew, before what they read is changed.
func noteStale(units []string) error {
	if len(units) == 0 {
		return nil
	}
	err := os.MkdirAll(stale, 0o755)
	for _, unit := range units {
		err = errors.Join(err, os.WriteFile(filepath.Join(stale, unit), nil, 0o644))
	}
	return err
}

// ignore drops an error that is one of the expected ones.
func ignore(err error, expected ...error) error {
	if slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return err
}
