// Package provision reads the host inventory, connects to hosts over SSH and starts pgctl on them. Package
// host implements the operations that run there, and package fleet those that span hosts.
package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/pgctl/pgctl/model"
)

const (
	dialTimeout = 15 * time.Second // to connect to one hop; excludes authentication, which may prompt
	maxStderr   = 2000             // bytes of remote stderr included in an error
)

// Prompter asks the user for input during SSH login. A Dialer never calls it concurrently.
type Prompter interface {
	// Secret reads a line without echo. It fails in a non-interactive session.
	Secret(question string) (string, error)
	// Confirm asks a yes/no question. It returns false in a non-interactive session.
	Confirm(question string) bool
}

// Remote is an authenticated SSH connection to a host.
type Remote struct {
	User   string
	client *ssh.Client
	hops   []*ssh.Client // jump hosts
}

// Close closes the connections to the host and its jump hosts. It goes on after a failure, and joins the errors.
func (r *Remote) Close() error {
	err := r.client.Close()
	for i := len(r.hops) - 1; i >= 0; i-- {
		err = errors.Join(err, r.hops[i].Close())
	}
	return err
}

// DialContext opens a connection from the remote host to address, tunneled over SSH. If the host cannot connect, or
// forbids forwarding, the error is an *ssh.OpenChannelError.
func (r *Remote) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return r.client.DialContext(ctx, network, address)
}

// Dial connects and authenticates to a host, through jump hosts if configured. Canceling ctx after Dial
// returns does not affect the connection.
//
// It returns CodeInvalid for an unusable SSH configuration, CodeUnavailable if a host is unreachable or the handshake
// fails, CodeRefused for an unknown or changed host key, and CodeUnauthorized if the login is rejected.
func (d *Dialer) Dial(ctx context.Context, r Route) (*Remote, error) {
	return d.DialMoved(ctx, r, Route{})
}

// DialMoved is like Dial for a host that was last reached by the route former, which may be the zero value. It also
// accepts the host key that is known for that route, and records it for r.
func (d *Dialer) DialMoved(ctx context.Context, r, former Route) (*Remote, error) {
	path, err := d.resolve(ctx, r, 0)
	if err != nil {
		return nil, err
	}
	if former.Address != "" && former != r {
		if before, err := d.resolve(ctx, former, 0); err == nil { // otherwise the host is just unknown
			path[len(path)-1].former = &before[len(before)-1]
		}
	}
	return d.dialPath(ctx, path)
}

// DialKnown is like Dial, but refuses an unknown host key without asking.
func (d *Dialer) DialKnown(ctx context.Context, r Route) (*Remote, error) {
	path, err := d.resolve(ctx, r, 0)
	if err != nil {
		return nil, err
	}
	for n := range path {
		path[n].knownOnly = true
	}
	return d.dialPath(ctx, path)
}

func (d *Dialer) dialPath(ctx context.Context, path []hop) (*Remote, error) {
	remote := &Remote{}
	for i, h := range path {
		client, err := d.dialHop(ctx, remote.client, h)
		if err != nil {
			if remote.client != nil {
				err = errors.Join(err, remote.Close())
			}
			if i < len(path)-1 {
				err = fmt.Errorf("jump host: %w", err)
			}
			return nil, err
		}

		if remote.client != nil {
			remote.hops = append(remote.hops, remote.client)
		}
		remote.client = client
		remote.User = h.user
	}
	return remote, nil
}

// dialHop connects and authenticates to h, tunneling through from unless it is nil.
func (d *Dialer) dialHop(ctx context.Context, from *ssh.Client, h hop) (*ssh.Client, error) {
	conn, err := connect(ctx, from, h)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot connect to %s over SSH: %w", h.address, err).
			WithHint("check the address, that sshd is running, and any firewall in between")
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // aborts the handshake
	defer stop()
	config := &ssh.ClientConfig{
		User:              h.user,
		Auth:              d.authMethods(h),
		HostKeyAlgorithms: d.hostKeyAlgorithms(h),
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			return d.verifyHostKey(h, key)
		},
	}
	c, channels, requests, err := ssh.NewClientConn(conn, h.address, config)
	if err == nil {
		return ssh.NewClient(c, channels, requests), nil
	}

	if known, ok := errors.AsType[*model.Error](err); ok {
		err = known
	} else if strings.Contains(err.Error(), "unable to authenticate") {
		err = model.Errorf(model.CodeUnauthorized, "SSH authentication failed for %s at %s", h.user, h.address).
			WithHint("check that `%s` works, or use --ask-password; without a terminal, "+
				"a key with a passphrase must be in ssh-agent", h.sshCommand())
	} else {
		err = model.Errorf(model.CodeUnavailable, "SSH handshake with %s failed: %w", h.address, err)
	}
	return nil, errors.Join(err, closeIfOpen(conn))
}

// connect opens the byte stream to h: through from unless it is nil, through h's ProxyCommand, or over TCP.
func connect(ctx context.Context, from *ssh.Client, h hop) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	switch {
	case from != nil:
		return from.DialContext(ctx, "tcp", h.address)
	case h.command != "":
		return startProxyCommand(context.WithoutCancel(ctx), h.command)
	default:
		return (&net.Dialer{}).DialContext(ctx, "tcp", h.address)
	}
}

// startProxyCommand returns a connection to the standard input and output of a shell command. The command and the
// connection end together. The command's messages go to the user, as they do under ssh.
func startProxyCommand(ctx context.Context, line string) (net.Conn, error) {
	near, far := net.Pipe()
	//nolint:gosec // the user's own command, with names that readSSHConfig has checked
	command := exec.CommandContext(ctx, cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", "exec "+line)
	command.Stdout = far
	command.Stderr = os.Stderr
	stdin, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}

	go func() {
		_, _ = io.Copy(stdin, far)
		_ = stdin.Close()
		_ = command.Process.Kill()
	}()
	go func() {
		_ = command.Wait() // the SSH client reports the lost connection
		_ = far.Close()
	}()
	return near, nil
}

// closeIfOpen closes conn, ignoring net.ErrClosed.
func closeIfOpen(conn io.Closer) error {
	if err := conn.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// Run runs command in the remote login shell and returns its stdout. The command is not escaped, so user
// input must be passed through stdin. If the command fails, the error wraps an *ssh.ExitError and has the end of its
// standard error.
func (r *Remote) Run(ctx context.Context, command string, stdin io.Reader) (string, error) {
	session, err := r.client.NewSession()
	if err != nil {
		return "", err
	}
	defer session.Close()
	stop := context.AfterFunc(ctx, func() { _ = session.Close() })
	defer stop()

	var out, stderr bytes.Buffer
	session.Stdin = stdin
	session.Stdout = &out
	session.Stderr = &stderr
	if err := session.Run(command); err != nil {
		return out.String(), errors.Join(ctx.Err(), fmt.Errorf("%w: %s", err, stderrTail(stderr.String())))
	}
	return out.String(), nil
}

func stderrTail(text string) string {
	text = strings.TrimSpace(text)
	return text[max(0, len(text)-maxStderr):]
}
