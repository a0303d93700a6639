// Package provision reaches hosts over SSH, and reads the list of them. What is done on a host is in provision/host.
package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/pgctl/pgctl/node/model"
)

const (
	dialWithin  = 15 * time.Second // one hop, with its handshake; people who are asked are not hurried
	keptOfError = 2000             // bytes of what a remote program complained about
)

// Person answers what logging in needs to know. Several hosts ask one after the other.
type Person interface {
	// Secret reads a line that is not shown. It fails when nobody is there.
	Secret(question string) (string, error)
	// Confirm is false when nobody is there.
	Confirm(question string) bool
}

// Remote is a host that we are logged in to.
type Remote struct {
	User   string
	client *ssh.Client
	hops   []*ssh.Client // that the connection goes through
}

// Close logs out.
func (r *Remote) Close() error {
	err := r.client.Close()
	for i := len(r.hops) - 1; i >= 0; i-- {
		err = errors.Join(err, r.hops[i].Close())
	}
	return err
}

// Through connects from the host to another address, or to one of its own.
func (r *Remote) Through(ctx context.Context, network, address string) (net.Conn, error) {
	return r.client.DialContext(ctx, network, address)
}

// Dial logs in, through other hosts where the route says so. The context bounds only that.
func (l *Logins) Dial(ctx context.Context, r Route) (*Remote, error) {
	path, err := l.resolve(r)
	if err != nil {
		return nil, err
	}
	remote := &Remote{}
	for i, h := range path {
		client, err := l.hop(ctx, remote.client, h)
		if err != nil {
			if remote.client != nil {
				err = errors.Join(err, remote.Close())
			}
			if i < len(path)-1 {
				err = fmt.Errorf("the way there: %w", err)
			}
			return nil, err
		}
		if remote.client != nil {
			remote.hops = append(remote.hops, remote.client)
		}
		remote.client, remote.User = client, h.user
	}
	return remote, nil
}

// hop logs in to one host, from the one before if there is one.
func (l *Logins) hop(ctx context.Context, from *ssh.Client, h hop) (*ssh.Client, error) {
	reaching, cancel := context.WithTimeout(ctx, dialWithin)
	defer cancel()
	dial := (&net.Dialer{}).DialContext
	if from != nil {
		dial = from.DialContext
	}
	conn, err := dial(reaching, "tcp", h.address)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "no SSH connection to %s: %v", h.address, err).
			WithHint("is the address right, does sshd run, is a firewall in between?")
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // the handshake fails then
	defer stop()
	config := &ssh.ClientConfig{
		User: h.user, Auth: l.methods(h), HostKeyAlgorithms: l.algorithms(h),
		HostKeyCallback: func(_ string, remote net.Addr, key ssh.PublicKey) error { return l.checkHost(h, remote, key) },
	}
	c, channels, requests, err := ssh.NewClientConn(conn, h.address, config)
	if err == nil {
		return ssh.NewClient(c, channels, requests), nil
	}
	if known, ok := errors.AsType[*model.Error](err); ok {
		err = known
	} else if strings.Contains(err.Error(), "unable to authenticate") {
		err = model.Errorf(model.CodeUnauthorized, "%s is not let in at %s", h.user, h.address).
			WithHint("`ssh -p %s %s@%s` has to work; --ask-password asks for a password", h.port(), h.user, h.name())
	} else {
		err = model.Errorf(model.CodeUnavailable, "no SSH session with %s: %v", h.address, err)
	}
	return nil, errors.Join(err, closed(conn))
}

// closed closes a connection that may have been closed by the other side.
func closed(conn io.Closer) error {
	if err := conn.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// Run runs a command line of ours in the login shell and returns its output. What comes from people goes into stdin,
// never into the command.
func (r *Remote) Run(ctx context.Context, command string, stdin io.Reader) (string, error) {
	session, err := r.client.NewSession()
	if err != nil {
		return "", err
	}
	defer session.Close()
	stop := context.AfterFunc(ctx, func() { _ = session.Close() })
	defer stop()
	var out, complaints bytes.Buffer
	session.Stdin, session.Stdout, session.Stderr = stdin, &out, &complaints
	if err := session.Run(command); err != nil {
		return out.String(), errors.Join(ctx.Err(), fmt.Errorf("%w: %s", err, shortened(complaints.String())))
	}
	return out.String(), nil
}

func shortened(text string) string {
	text = strings.TrimSpace(text)
	return text[max(0, len(text)-keptOfError):]
}
