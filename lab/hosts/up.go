package hosts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Binaries names the project's executables that a lab needs.
type Binaries struct {
	Pgctl  string   // the static binary, installed on every host
	Router []string // command line of a process that calls RunRouter
}

// Up creates a lab or starts an existing one. It waits for the router and for all hosts to boot, and for a
// Raft leader only if there are hosts to approve. It fails if there are MissingPrerequisites, or if the lab exists with
// other sites. A new lab whose file systems cannot be created is removed; after a later failure it remains, for Down
// or another Up.
func Up(ctx context.Context, config Config, binaries Binaries, logf func(string, ...any)) (*Lab, error) {
	if missing := MissingPrerequisites(); len(missing) > 0 {
		return nil, fmt.Errorf("missing lab prerequisites: %s", strings.Join(missing, "; "))
	}

	l, err := Open(config.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l, err = create(config, "")
		if err != nil {
			return nil, err
		}
		if err := l.populate(ctx, config, logf); err != nil {
			return nil, errors.Join(err, l.Down(context.WithoutCancel(ctx), true))
		}
	case err != nil:
		return nil, err
	case config.Sites != nil && !slices.Equal(config.Sites, l.Sites):
		return nil, fmt.Errorf("lab %s already exists with sites %v; remove it with `lab down -purge`", l.Name, l.Sites)
	}

	if err := errors.Join(os.MkdirAll(l.SharedDir(), 0o755), os.Chmod(l.SharedDir(), 0o777)); err != nil {
		return nil, err
	}
	for _, h := range l.Hosts() {
		if err := l.mountDisks(ctx, h); err != nil {
			return nil, err
		}
		if l.Bare {
			continue
		}
		if err := h.install(binaries.Pgctl); err != nil {
			return nil, err
		}
	}

	if l.callRouter(ctx, request{Action: "ask"}) != nil { // no router: first start, or after `lab down`
		if err := l.startNetwork(ctx, binaries.Router); err != nil {
			return nil, err
		}
	}
	if err := l.startAll(ctx, logf); err != nil || l.Bare {
		return l, err
	}
	return l, l.approveAgents(ctx)
}

func (l *Lab) startNetwork(ctx context.Context, router []string) error {
	if err := l.createNetwork(ctx); err != nil {
		return err
	}
	return l.startRouter(ctx, router)
}

func (l *Lab) startAll(ctx context.Context, logf func(string, ...any)) error {
	all := l.Hosts()
	failures := make([]error, len(all))
	var starts sync.WaitGroup
	for i, h := range all {
		starts.Go(func() {
			failures[i] = l.Start(ctx, h)
			if failures[i] == nil {
				failures[i] = h.rootImage().sync() // what the lab has installed, and the results of the first boot
				logf("%s: %s, data center %s", h.Name, h.Address, h.DataCenter)
			}
		})
	}

	starts.Wait()
	return errors.Join(failures...)
}

// populate creates the keys and host file systems of a new lab.
func (l *Lab) populate(ctx context.Context, config Config, logf func(string, ...any)) error {
	_, err := run(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", l.Name, "-f", l.file("ssh-key"))
	if err != nil {
		return err
	}

	var suite Suite
	for i, h := range l.Hosts() {
		if i < len(config.Suites) {
			suite = config.Suites[i]
		}
		root, err := EnsureRootFS(ctx, suite, config.Packages, logf)
		if err != nil {
			return err
		}

		if err := h.createDir(root); err != nil {
			return err
		}
		if err := errors.Join(h.rootImage().format(ctx, rootSize), l.makeDisk(ctx, h)); err != nil {
			return err
		}
		if err := errors.Join(l.mountDisks(ctx, h), l.configureLogin(h)); err != nil {
			return err
		}
	}

	if l.Bare {
		return nil
	}
	return l.provision(time.Now())
}

func (l *Lab) startRouter(ctx context.Context, command []string) error {
	log, err := os.OpenFile(l.file("router.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()

	c := exec.Command(command[0], command[1:]...)
	c.Stdout = log
	c.Stderr = log
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := c.Start(); err != nil {
		return err
	}
	if err := os.WriteFile(l.file("router.pid"), []byte(strconv.Itoa(c.Process.Pid)), 0o644); err != nil {
		return errors.Join(err, c.Process.Kill())
	}

	// The router stands for network hardware, which busy hosts cannot starve. With autogroups, its session's weight
	// counts; see sched(7). The file is missing if the kernel has none.
	_ = os.WriteFile("/proc/"+strconv.Itoa(c.Process.Pid)+"/autogroup", []byte("-20"), 0o644)
	go func() { _ = c.Wait() }() // reap only; the router outlives this process

	return await(ctx, groupTimeout, "router did not start, see "+log.Name(), func() bool {
		return l.callRouter(ctx, request{Action: "ask"}) == nil
	})
}

// stopRouter terminates the lab's router process, if any.
func (l *Lab) stopRouter(ctx context.Context) error {
	text, err := os.ReadFile(l.file("router.pid"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(string(text))
	if err != nil {
		return err
	}

	if l.callRouter(ctx, request{Action: "ask"}) == nil { // otherwise the PID may have been reused
		if err := unix.Kill(pid, unix.SIGTERM); err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
		err = await(ctx, groupTimeout, "router did not exit", func() bool {
			return l.callRouter(ctx, request{Action: "ask"}) != nil
		})
	}
	return errors.Join(err, os.Remove(l.file("router.pid")))
}

// Remove purges the named lab if it exists, even after ctx has ended.
func Remove(ctx context.Context, name string) error {
	lab, err := Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return lab.Down(context.WithoutCancel(ctx), true)
}

// Down powers off all hosts and removes the networks. If purge is set, it also deletes the lab's directory
// with the hosts' disks. It continues past a host or network that it fails to stop, returns all such errors, and then
// purges nothing. It may be repeated.
func (l *Lab) Down(ctx context.Context, purge bool) error {
	var failures []error
	for _, h := range l.Machines() {
		failures = append(failures, l.halt(ctx, h), l.unmount(ctx, h), l.removeCgroups(h))
	}
	failures = append(failures, l.stopRouter(ctx), l.unplug(ctx, l.client()), removeNetwork(ctx, l.Name))
	if err := errors.Join(failures...); err != nil || !purge {
		return err
	}

	for _, h := range l.Machines() {
		if slices.ContainsFunc(h.mountPoints(), mounted) {
			return fmt.Errorf("cannot remove %s: a file system is still mounted", h.dir)
		}
	}

	// Remove the marker last, so that an interrupted purge can be retried.
	entries, err := os.ReadDir(l.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != markerFile {
			if err := os.RemoveAll(filepath.Join(l.Dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(l.Dir)
}
