package vip_test

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/system/netif"
)

// A session is both ends of a connection from the client to this host. Neither sends keepalives.
type session struct{ client, server *net.TCPConn }

// checkTickles lets this host forget connections, as a power loss would, and start again from its file.
func (n *network) checkTickles() {
	address := n.address(11)
	_, stopHolder := n.startHolder()
	defer stopHolder()
	n.setPrimary("shop", model.Promoting, "here0000")
	n.await("the address is added", func() bool { return n.has(address) })

	count := 10_000
	if testing.Short() {
		count = 300
	}
	sessions := n.openSessions(address, count)
	live, lost := sessions[:100], sessions[100:]

	file := n.TempDir() + "/connections"
	stop := n.startTickler(file)
	n.await("the connections are saved", func() bool { return unix.Access(file, unix.F_OK) == nil })
	stop()

	for _, s := range lost {
		n.forget(s.server)
	}
	for _, s := range live { // as a host would that only believes to hold the address
		local := netip.MustParseAddrPort(s.server.LocalAddr().String())
		remote := netip.MustParseAddrPort(s.server.RemoteAddr().String())
		n.must(netif.Tickle(netif.Connection{Local: local, Remote: remote}))
	}
	if err := receive(lost[0].client, 100*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		n.Fatalf("a client noticed the loss by itself: %v", err)
	}

	defer n.startTickler(file)()
	for _, s := range lost {
		if err := receive(s.client, waitTimeout); !errors.Is(err, syscall.ECONNRESET) {
			n.Fatalf("a waiting client got %v, want a reset", err)
		}
	}
	for _, s := range live {
		_, err := io.WriteString(s.server, "x")
		if err := errors.Join(err, receive(s.client, waitTimeout)); err != nil {
			n.Fatalf("a live connection has ended: %v", err)
		}
	}

	n.setPrimary("shop", model.Promoting, "there000")
	n.await("the address is removed", func() bool { return !n.has(address) })
}

func (n *network) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *network) startTickler(file string) (stop func()) {
	exchange := handover.NewExchange("here", n.store, nil)
	tickler := &vip.Tickler{Host: "here", Store: n.store, Handover: exchange, File: file, Log: slog.Default()}
	return n.start(tickler.Controller())
}

// openSessions opens count sessions, or as many as the limit of open files allows.
func (n *network) openSessions(address string, count int) (sessions []session) {
	var files unix.Rlimit
	n.must(unix.Getrlimit(unix.RLIMIT_NOFILE, &files))
	count = min(count, int(files.Cur-200)/2)

	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)
	listener, err := config.Listen(n.Context(), "tcp", net.JoinHostPort(address, "0"))
	n.must(err)
	defer listener.Close()
	n.Cleanup(func() {
		for _, s := range sessions {
			_ = errors.Join(s.client.Close(), s.server.Close()) // most are closed already
		}
	})

	n.must(inNamespace(n.client, func() error {
		for range count {
			client, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", listener.Addr().String())
			if err != nil {
				return err
			}
			server, err := listener.Accept()
			if err != nil {
				return err
			}
			sessions = append(sessions, session{client.(*net.TCPConn), server.(*net.TCPConn)})
		}
		return nil
	}))
	return sessions
}

// inNamespace calls do in the network namespace of a process.
func inNamespace(pid string, do func() error) error {
	own, ownErr := os.Open("/proc/thread-self/ns/net")
	other, otherErr := os.Open("/proc/" + pid + "/ns/net")
	if err := errors.Join(ownErr, otherErr); err != nil {
		return err
	}
	defer own.Close()
	defer other.Close()

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Setns(int(other.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	return errors.Join(do(), unix.Setns(int(own.Fd()), unix.CLONE_NEWNET))
}

// forget closes a socket without telling its peer.
func (n *network) forget(conn *net.TCPConn) {
	raw, err := conn.SyscallConn()
	n.must(err)
	n.must(raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON)
	}))
	n.must(errors.Join(err, conn.Close()))
}

func receive(conn net.Conn, timeout time.Duration) error {
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := conn.Read(make([]byte, 1))
	return err
}
