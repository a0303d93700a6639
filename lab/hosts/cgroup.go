package hosts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// All processes of a host are in one v2 cgroup, so they can be frozen or killed together. On a machine with
// hybrid cgroups, the host's systemd also needs a group in the named v1 hierarchy.

const groupTimeout = 10 * time.Second

// cgroupMount returns the mount point of the cgroup v2 hierarchy.
func cgroupMount() (string, error) {
	for _, dir := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var found unix.Statfs_t
		if unix.Statfs(dir, &found) == nil && found.Type == unix.CGROUP2_SUPER_MAGIC {
			return dir, nil
		}
	}
	return "", errors.New("cgroup v2 at /sys/fs/cgroup or /sys/fs/cgroup/unified")
}

// cgroupDirs returns the host's cgroup directories, v2 first.
func (l *Lab) cgroupDirs(h Host) ([]string, error) {
	unified, err := cgroupMount()
	if err != nil {
		return nil, err
	}

	all := []string{filepath.Join(unified, l.Name, h.Name)}
	if named := "/sys/fs/cgroup/systemd"; unified != "/sys/fs/cgroup" {
		if _, err := os.Stat(named); err == nil {
			all = append(all, filepath.Join(named, l.Name, h.Name))
		}
	}
	if l.usesLegacyCPU() {
		for _, mount := range legacyCPUMounts {
			all = append(all, filepath.Join(mount, l.Name, h.Name))
		}
	}
	return all, nil
}

// legacyCPUMounts have the CPU controllers of a machine with hybrid cgroups. systemd 252 uses both or neither.
var legacyCPUMounts = []string{"/sys/fs/cgroup/cpu", "/sys/fs/cgroup/cpuacct"}

// usesLegacyCPU reports whether the hosts get their CPU weights from the v1 controller.
func (l *Lab) usesLegacyCPU() bool {
	_, err := os.Stat(filepath.Join(legacyCPUMounts[0], "cpu.shares"))
	return l.CPUWeights && err == nil
}

// initArguments returns the end of the command line of systemd-nspawn, which mounts v1 controllers read-only.
func (l *Lab) initArguments() []string {
	if !l.usesLegacyCPU() {
		return []string{"--boot"}
	}
	const script = `for dir; do mount -o remount,bind,rw "$dir"; done; exec /lib/systemd/systemd`
	return append([]string{"--kill-signal=SIGRTMIN+3", "sh", "-c", script, "sh"}, legacyCPUMounts...)
}

// writeCgroupFile writes an interface file of the host's v2 cgroup.
func (l *Lab) writeCgroupFile(h Host, file, value string) error {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(groups[0], file), []byte(value), 0o644)
}

// cgroupEvent reports whether the named flag is set in cgroup.events. It returns false if the cgroup does not
// exist.
func (l *Lab) cgroupEvent(h Host, name string) (bool, error) {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return false, err
	}
	text, err := os.ReadFile(filepath.Join(groups[0], "cgroup.events"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return strings.Contains(string(text), name+" 1"), err
}

// Running reports whether h has any processes, even frozen ones.
func (l *Lab) Running(h Host) bool {
	alive, err := l.cgroupEvent(h, "populated")
	return err == nil && alive
}

func (l *Lab) createCgroups(h Host) error {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return err
	}
	for _, dir := range groups {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if !l.CPUWeights || l.usesLegacyCPU() {
		return nil
	}
	return os.WriteFile(filepath.Join(filepath.Dir(groups[0]), "cgroup.subtree_control"), []byte("+cpu"), 0o644)
}

// removeCgroups removes the host's empty cgroups, and the lab's cgroup if no other host remains.
func (l *Lab) removeCgroups(h Host) error {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return err
	}

	for _, dir := range groups {
		var dirs []string
		err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				dirs = append(dirs, path)
			}
			return nil // ignore groups that vanish during the walk
		})
		if err != nil {
			return err
		}

		for _, group := range slices.Backward(dirs) {
			if err := os.Remove(group); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		_ = os.Remove(filepath.Dir(dir)) // fails while other hosts remain
	}
	return nil
}

// Freeze pauses all processes of h and drops its packets until Thaw is called. Its connections stay open. It fails if
// the processes have not stopped after 10 seconds; the packets are dropped nonetheless.
func (l *Lab) Freeze(ctx context.Context, h Host) error {
	if err := l.nft(ctx, element("add", "frozen", h.Name)); err != nil {
		return err
	}
	return l.FreezeProcesses(ctx, h)
}

// FreezeProcesses is like Freeze, but the kernel of h still answers.
func (l *Lab) FreezeProcesses(ctx context.Context, h Host) error {
	if err := l.writeCgroupFile(h, "cgroup.freeze", "1"); err != nil {
		return err
	}
	return await(ctx, groupTimeout, h.Name+" did not freeze", func() bool {
		frozen, err := l.cgroupEvent(h, "frozen")
		return err == nil && frozen
	})
}

// Thaw resumes a frozen or suspended host. It restores the network first so that the first packets are not
// lost. If that fails, it still resumes the processes.
func (l *Lab) Thaw(ctx context.Context, h Host) error {
	return errors.Join(l.thawNetwork(ctx, h), l.writeCgroupFile(h, "cgroup.freeze", "0"))
}

func (l *Lab) thawNetwork(ctx context.Context, h Host) error {
	var commands []string
	for _, set := range []string{"frozen", "suspended"} { // add first: deleting a missing element fails
		commands = append(commands, element("add", set, h.Name), element("delete", set, h.Name))
	}
	return errors.Join(l.nft(ctx, commands...), l.callRouter(ctx, request{Action: "release", Host: h.Address}))
}

// initProcess returns the PID of the host's init process in the machine's PID namespace.
func (l *Lab) initProcess(h Host) (int, error) {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return 0, err
	}
	text, err := os.ReadFile(filepath.Join(groups[0], "payload/init.scope/cgroup.procs"))
	if err != nil {
		return 0, fmt.Errorf("%s is not running: %w", h.Name, err)
	}

	first, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return strconv.Atoi(first)
}

// await polls until ok returns true. On timeout it returns an error that starts with description.
func await(ctx context.Context, timeout time.Duration, description string, ok func() bool) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for !ok() {
		select {
		case <-limited.Done():
			return fmt.Errorf("%s: %w", description, limited.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}
