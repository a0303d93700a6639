package gate

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// A client and a cluster member connect to a listener in another network namespace.
func TestBlockResetsClientConnections(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to create network namespaces")
	}
	const here, there = "pgctl-gate-a", "pgctl-gate-b"
	run := func(command string, args ...any) {
		t.Helper()
		if out, err := exec.Command("sh", "-c", fmt.Sprintf(command, args...)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	remove := func() { run("ip netns del %s; ip netns del %s; true", here, there) }
	remove() // what an interrupted run has left
	t.Cleanup(remove)
	run("ip netns add %s; ip netns add %s; ip link add gate-a netns %[1]s type veth peer name gate-b netns %[2]s",
		here, there)
	run("ip -n %s addr add 10.9.0.1/24 dev gate-a; ip -n %[1]s link set gate-a up; ip -n %[1]s link set lo up", here)
	run("ip -n %s addr add 10.9.0.2/24 dev gate-b; ip -n %[1]s addr add 10.9.0.3/24 dev gate-b", there)
	run("ip -n %s link set gate-b up", there)

	runtime.LockOSThread() // never unlocked, so that the thread and its namespace are discarded
	enterNetns(t, here)
	g := Open(slog.New(slog.DiscardHandler))
	if g == nil {
		_, err := (&nftables.Conn{}).ListTables()
		if err == nil {
			t.Fatal("nftables is available but rejected the table")
		}
		t.Skipf("this kernel has no nftables: %v", err)
	}
	server, err := net.Listen("tcp", "10.9.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	port := server.Addr().(*net.TCPAddr).Port
	go func() {
		for c, err := server.Accept(); err == nil; c, err = server.Accept() {
			defer c.Close()
		}
	}()
	enterNetns(t, there)
	dial := func(from string) error {
		d := net.Dialer{Timeout: 5 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		c, err := d.Dial("tcp", server.Addr().String())
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
		return err
	}
	connects := func(when, from string, want error) {
		t.Helper()
		if err := dial(from); !errors.Is(err, want) {
			t.Errorf("%s, from %s: %v", when, from, err)
		}
	}
	at := func(do func()) { enterNetns(t, here); do(); enterNetns(t, there) }
	connects("at first", "10.9.0.2", nil)
	at(func() { g.Block(port, []string{"10.9.0.3", "a name", "::1"}) })
	connects("closed", "10.9.0.2", syscall.ECONNREFUSED)
	connects("closed, as a member", "10.9.0.3", nil)
	at(func() { g.Block(port+1, nil) })
	connects("with a second port blocked", "10.9.0.2", syscall.ECONNREFUSED)
	for _, how := range []string{"flush ruleset", "flush table inet pgctl"} { // the first mimics a reload
		if _, err := exec.LookPath("nft"); err == nil {
			at(func() { run("nft %s", how); g.Block(port, nil) })
		}
		connects("after "+how, "10.9.0.2", syscall.ECONNREFUSED)
	}
	at(func() { g.Unblock(port) })
	connects("open", "10.9.0.2", nil)
	at(func() { g.Block(port, nil); g = Open(slog.New(slog.DiscardHandler)) })
	connects("with a new daemon", "10.9.0.2", nil)
	var none *Gate
	none.Block(1, nil)
	none.Unblock(1)
}

func enterNetns(t *testing.T, network string) {
	t.Helper()
	f, err := os.Open("/run/netns/" + network)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
}

func BenchmarkBlockAndUnblock(b *testing.B) {
	g := Open(slog.New(slog.DiscardHandler))
	for b.Loop() {
		g.Block(5432, []string{"10.0.0.1", "10.0.0.2"})
		g.Unblock(5432)
	}
}
