package hosts

import (
	"context"
	"net"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Command returns a command that runs as root on h. It uses nsenter, so network faults do not affect it. It fails if h
// is not running.
func (l *Lab) Command(ctx context.Context, h Host, args ...string) (*exec.Cmd, error) {
	pid, err := l.initProcess(h)
	if err != nil {
		return nil, err
	}
	enter := []string{
		"--target", strconv.Itoa(pid), "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--time", "--",
	}
	return exec.CommandContext(ctx, "nsenter", append(enter, args...)...), nil
}

// Exec runs a command on h and returns its combined output. It fails if h is not running, and with an *exec.ExitError,
// beside the output, if the command does.
func (l *Lab) Exec(ctx context.Context, h Host, args ...string) (string, error) {
	c, err := l.Command(ctx, h, args...)
	if err != nil {
		return "", err
	}
	c.WaitDelay = 5 * time.Second // a canceled command's child may hang on a stalled disk
	out, err := c.CombinedOutput()
	return string(out), err
}

// Key returns the path of the private SSH key that all hosts accept.
func (l *Lab) Key() string { return l.originFile("ssh-key") }

// SSH returns an ssh command that logs in to h as root from the client network.
func (l *Lab) SSH(ctx context.Context, h Host, args ...string) *exec.Cmd {
	command := append(inNet(l.client().namespace, "ssh",
		"-i", l.Key(), "-o", "UserKnownHostsFile=/dev/null", "-o", "StrictHostKeyChecking=no",
		"-o", "LogLevel=ERROR", "-o", "ConnectTimeout=5", "root@"+h.Address.String()), args...)
	return exec.CommandContext(ctx, command[0], command[1:]...)
}

// ClientCommand returns a command that runs a local binary in the client network.
func (l *Lab) ClientCommand(ctx context.Context, args ...string) *exec.Cmd {
	command := inNet(l.client().namespace, args...)
	return exec.CommandContext(ctx, command[0], command[1:]...)
}

// Dial connects from the client network to an IP address in the lab. It does not resolve host names. It fails with
// fs.ErrNotExist if the lab is down, and otherwise as net.Dialer does.
func (l *Lab) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return inNamespace(l.client().namespace, func() (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, address)
	})
}

// Listen listens on a TCP port of all present and future addresses of h. It fails with fs.ErrNotExist if h is powered
// off, and otherwise as net.Listen does.
func (l *Lab) Listen(h Host, port int) (net.Listener, error) {
	return inNamespace(h.namespace, func() (net.Listener, error) {
		return net.ListenTCP("tcp4", &net.TCPAddr{Port: port})
	})
}

// inNamespace opens a socket in a network namespace.
func inNamespace[T any](namespace string, open func() (T, error)) (socket T, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Never unlocked: the thread changes its namespace and must exit with this goroutine.
		runtime.LockOSThread()
		err = enterNet(namespace)
		if err == nil {
			socket, err = open()
		}
	}()
	<-done
	return socket, err
}

// Listen opens a TCP port of the calling process in the network of a running host. It fails as Lab.Listen does.
func (h Host) Listen(address string) (net.Listener, error) {
	return inNamespace(h.namespace, func() (net.Listener, error) {
		return net.Listen("tcp", address)
	})
}

// enterNet moves the calling thread, which must be locked, into a network namespace.
func enterNet(namespace string) error {
	fd, err := unix.Open(netnsDir+namespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Setns(fd, unix.CLONE_NEWNET)
}
