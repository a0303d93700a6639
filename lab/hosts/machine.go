package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	bootTimeout = 60 * time.Second
	killTimeout = 20 * time.Second
	dataMount   = "/var/lib/pgctl" // mount point of the data disk inside a host
)

// SharedMount is where every host mounts Lab.SharedDir. It stands in for a network file system.
const SharedMount = "/mnt/shared"

func (h Host) file(name string) string { return filepath.Join(h.dir, name) }

// Console returns the path of the host's console log.
func (h Host) Console() string { return h.file("console.log") }

// Root returns the local path of the host's root file system.
func (h Host) Root() string { return h.file("root") }

// journal is the host's /var/log/journal. It is on none of its disks, so that no power loss or revert takes evidence.
func (h Host) journal() string { return h.file("journal") }

// DataDir returns the directory that the host sees as /var/lib/pgctl.
func (h Host) DataDir() string { return h.disk() }

// SharedDir returns the local path of the world-writable directory that hosts mount at SharedMount.
func (l *Lab) SharedDir() string { return l.originFile("shared") }

// Start powers on h and waits until it has booted. It does nothing if h is already running. It fails if the cgroups,
// disks or network of h cannot be set up, or if h has not booted after a minute. Nothing is undone then.
func (l *Lab) Start(ctx context.Context, h Host) error {
	if l.Running(h) {
		return nil
	}

	if err := errors.Join(l.createCgroups(h), l.writeCgroupFile(h, "cgroup.freeze", "0")); err != nil {
		return err
	}
	if err := l.mountDisks(ctx, h); err != nil {
		return err
	}
	if err := l.connect(ctx, h.withSavedAddress()); err != nil {
		return err
	}
	if err := h.tuneNetwork(ctx); err != nil {
		return err
	}

	if err := l.spawn(h); err != nil {
		return err
	}
	return await(ctx, bootTimeout, h.Name+" did not boot, see "+h.Console(), func() bool {
		state, err := l.Exec(ctx, h, "systemctl", "is-system-running")
		return strings.HasPrefix(state, "running") || (strings.HasPrefix(state, "degraded") && err != nil)
	})
}

// spawn starts the container, which outlives this process.
func (l *Lab) spawn(h Host) error {
	groups, err := l.cgroupDirs(h)
	if err != nil {
		return err
	}
	enter := ""
	for _, dir := range groups {
		enter += fmt.Sprintf("echo $$ >%s/cgroup.procs && ", dir)
	}

	offset, err := l.clockOffset(h)
	if err != nil {
		return err
	}
	command := inNet(l.Name, offset...)
	command = append(command,
		"systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--console=read-only", "--link-journal=no",
		"--resolv-conf=off", "--timezone=off", "--machine="+h.namespace, "--hostname="+h.Name,
		"--directory="+h.Root(), "--bind="+h.disk()+":"+dataMount, "--bind="+l.SharedDir()+":"+SharedMount,
		"--bind="+h.journal()+":/var/log/journal", "--network-namespace-path="+netnsDir+h.namespace,
		"--capability=CAP_NET_ADMIN,CAP_BPF", "--system-call-filter=bpf")
	command = append(command, l.initArguments()...)

	console, err := os.OpenFile(h.Console(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer console.Close()

	// systemd-nspawn exits with status 133 when the container reboots.
	c := exec.Command("sh", "-c", enter+`while "$@"; [ $? = 133 ]; do :; done`, "sh")
	c.Args = append(c.Args, command...)
	c.Stdout = console
	c.Stderr = console
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := c.Start(); err != nil {
		return err
	}
	go func() { _ = c.Wait() }() // reap only; the exit status is irrelevant
	return nil
}

// Kill simulates a power loss. It disconnects h so that peers see no FIN or RST, kills all its processes, and
// discards unsynced writes to both its disks. It fails if a process survives, or a disk stays in use, for 20 seconds.
func (l *Lab) Kill(ctx context.Context, h Host) error {
	ran := l.Running(h)
	if err := l.halt(ctx, h); err != nil || (!ran && !h.diskFailed()) {
		return err
	}
	if err := l.detachDisks(ctx, h); err != nil {
		return err
	}
	return l.mountDisks(ctx, h)
}

// halt disconnects h and kills its processes without discarding writes.
func (l *Lab) halt(ctx context.Context, h Host) error {
	if err := l.unplug(ctx, h); err != nil {
		return err
	}
	if !l.Running(h) {
		return nil
	}

	if err := l.writeCgroupFile(h, "cgroup.kill", "1"); err != nil {
		return err
	}
	// A process blocked on a stalled disk cannot exit until the disk resumes.
	if err := l.unstall(h); err != nil {
		return err
	}

	err := await(ctx, killTimeout, h.Name+" is still running after SIGKILL", func() bool { return !l.Running(h) })
	_ = l.thawNetwork(ctx, h) // shutdown must succeed even if the router is gone
	return err
}

// createDir creates the directory of a new host, whose root file system is an overlay on base.
func (h Host) createDir(base string) error {
	if err := os.Mkdir(h.dir, 0o755); err != nil {
		return err
	}
	for _, dir := range []string{h.Root(), h.rootImage().dir, h.disk(), h.journal()} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
	}
	return os.Symlink(base, h.file("base"))
}

// mountDisks mounts the host's root file system and data disk, unless they are mounted.
func (l *Lab) mountDisks(ctx context.Context, h Host) error {
	if !mounted(h.Root()) {
		if err := h.mountRoot(ctx); err != nil {
			return err
		}
	}

	if mounted(h.disk()) {
		return nil
	}
	if err := l.dataImage(h).mount(ctx); err != nil {
		return err
	}
	return os.RemoveAll(h.failureMarker())
}

func (h Host) mountRoot(ctx context.Context) error {
	base, err := os.Readlink(h.file("base"))
	if err != nil {
		return err
	}
	changes := h.rootImage()
	if !mounted(changes.dir) {
		if err := changes.mount(ctx); err != nil {
			return err
		}
	}

	upper := filepath.Join(changes.dir, "layer")
	work := filepath.Join(changes.dir, "work")
	if err := errors.Join(os.MkdirAll(upper, 0o755), os.MkdirAll(work, 0o755)); err != nil {
		return err
	}

	layers := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", base, upper, work)
	if err := unix.Mount("overlay", h.Root(), "overlay", 0, layers); err != nil {
		return fmt.Errorf("mount %s: %w", h.Root(), err)
	}
	return nil
}

// unmount undoes mountDisks, and keeps all writes.
func (l *Lab) unmount(ctx context.Context, h Host) error {
	for _, i := range l.images(h) {
		if err := i.setWriteCache(ctx, "write back"); err != nil {
			return err
		}
	}

	for _, dir := range h.mountPoints() {
		for mounted(dir) {
			if err := unix.Unmount(dir, 0); err != nil {
				return fmt.Errorf("unmount %s: %w", dir, err)
			}
		}
	}
	return nil
}

// mountPoints returns the directories that mountDisks mounts, in the order in which they can be unmounted.
func (h Host) mountPoints() []string { return []string{h.disk(), h.Root(), h.rootImage().dir} }

// SetClockOffset sets how far the host's monotonic and boot-time clocks run ahead of the machine's, in whole
// seconds. It takes effect at the next start. All hosts share the wall clock. It fails only if the offset cannot be
// written to the host's directory.
func (l *Lab) SetClockOffset(h Host, ahead time.Duration) error {
	return os.WriteFile(h.file("clock"), []byte(strconv.Itoa(int(ahead/time.Second))), 0o644)
}

// clockOffset returns the command prefix that enters a time namespace, or nil if h has no offset.
func (l *Lab) clockOffset(h Host) ([]string, error) {
	text, err := os.ReadFile(h.file("clock"))
	if errors.Is(err, os.ErrNotExist) || string(text) == "0" {
		return nil, nil
	}
	seconds := string(text)
	return []string{"unshare", "--time", "--fork", "--monotonic", seconds, "--boottime", seconds}, err
}
