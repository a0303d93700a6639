package relay

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/systemd"
)

// Each grant has its own connections to S3 and its own turns, so no cluster waits for another.
const (
	callsPerGrant = 64
	// connectionsPerUser keeps one OS user from using up the relay's descriptors and memory.
	connectionsPerUser = 512
	idleTimeout        = time.Minute
	changePollInterval = 5 * time.Second
)

// systemRoots are the bundles of CAs on Debian, Red Hat and SUSE. crypto/x509 reads them only once in a process.
var systemRoots = []string{
	"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
}

// Opener returns the target that Grant.Target describes. It does no I/O.
type Opener func(description []byte) (Target, error)

// Serve is the relay. It ends with ctx, when its socket has been removed, and when it must restart to trust the host's
// present CAs. It fails if another relay has the socket.
func Serve(ctx context.Context, at Place, open Opener) error {
	lock, err := os.Open(filepath.Dir(at.Socket))
	if err != nil {
		return err
	}
	defer lock.Close()
	if syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return errors.New("another relay is running")
	}

	listener, err := listen(at.Socket)
	if err != nil {
		return err
	}
	s := &http.Server{
		Handler:           server{&openGrants{dir: at.Grants, open: open, byName: map[string]*openGrant{}}},
		ReadHeaderTimeout: idleTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    1, // net/http adds 4 kB
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, userKey{}, c.(*userConn).user)
		},
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go systemd.KeepAlive(ctx)
	go func() {
		awaitChange(ctx, append([]string{at.Socket}, systemRoots...))
		_ = s.Close() // clients repeat what it breaks off
	}()
	if err := s.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// awaitChange returns when one of the files has been created, modified or removed, or when ctx is done.
func awaitChange(ctx context.Context, files []string) {
	modified := func() []time.Time {
		times := make([]time.Time, len(files))
		for i, file := range files {
			if info, err := os.Stat(file); err == nil {
				times[i] = info.ModTime()
			}
		}
		return times
	}

	before := modified()
	for clock.Sleep(ctx, changePollInterval) == nil {
		if !slices.EqualFunc(before, modified(), time.Time.Equal) {
			return
		}
	}
}

// listen creates a socket to which every user may connect.
func listen(socket string) (net.Listener, error) {
	_ = os.Remove(socket) // that of an earlier relay, if any
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: socket})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o666); err != nil { //nolint:gosec // a call needs a ticket
		return nil, errors.Join(err, listener.Close())
	}
	return &userListener{UnixListener: listener, open: map[uint32]int{}}, nil
}

type userKey struct{}

// userOf returns the OS user that has made a request.
func userOf(ctx context.Context) uint32 { return ctx.Value(userKey{}).(uint32) }

// userListener tells the OS user of each connection, and closes those beyond connectionsPerUser.
type userListener struct {
	*net.UnixListener

	mu   sync.Mutex
	open map[uint32]int // connections, by user
}

func (l *userListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		peer, err := process.Peer(conn)
		if err != nil {
			_ = conn.Close() // unused
			continue
		}

		counted := &userConn{Conn: conn, user: peer.Uid, leave: sync.OnceFunc(func() { l.count(peer.Uid, -1) })}
		if l.count(peer.Uid, 1) <= connectionsPerUser {
			return counted, nil
		}
		_ = counted.Close() // unused
	}
}

// count changes the number of a user's connections, and returns it.
func (l *userListener) count(user uint32, change int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[user] += change
	return l.open[user]
}

type userConn struct {
	net.Conn
	user  uint32
	leave func()
}

func (c *userConn) Close() error {
	c.leave()
	return c.Conn.Close()
}
