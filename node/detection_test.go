package node

import (
	"maps"
	"net"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// listening returns the address of a socket on which no process accepts connections.
func listening(t *testing.T, backlog int) string {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err == nil && backlog >= 0 {
		err = syscall.Listen(fd, backlog)
	}
	if err != nil {
		t.Fatal(err)
	}
	name, _ := syscall.Getsockname(fd)
	return "127.0.0.1:" + strconv.Itoa(name.(*syscall.SockaddrInet4).Port)
}

// silent returns an address at which the kernel drops every SYN, because the backlog is full.
func silent(t *testing.T) string {
	address := listening(t, 0)
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return address
}

func TestChecker(t *testing.T) {
	f := newFixture(t)
	state := &f.store.state
	busy := listening(t, 100)
	_, port, _ := net.SplitHostPort(busy)
	state.cluster.Status.Port, _ = strconv.Atoi(port)
	state.hosts = []model.Host{
		{Name: "one", API: silent(t), Address: "127.0.0.1"}, // only its PostgreSQL is reachable
		{Name: "busy", API: busy},
		{Name: "stopped", API: listening(t, -1)},
		{Name: "dead", API: silent(t)},
		{Name: "invalid"},
	}
	hosts := []string{"one", "busy", "stopped", "dead", "invalid", "unknown"}
	want := map[string]ha.Answer{"one": ha.Accepted, "busy": ha.Accepted, "stopped": ha.Refused, "dead": ha.NoAnswer}
	check := func(what, server string) {
		got, _ := f.node.serveCheckHosts(t.Context(), server, hosts)
		maps.DeleteFunc(got, func(_ string, a ha.Answer) bool { return a == ha.Abstained })
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	check("a fit checker", "busy")
	delete(want, "dead")
	check("a checker that cannot reach the server either", "dead")
	f.node.Clock = func() time.Duration { return 10 * clock.SinceBoot() }
	check("a checker that was paused", "busy")
}
