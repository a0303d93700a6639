package connlimit

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

// client is a connection that only knows its address and whether it is closed.
type client struct {
	net.Conn
	from   string
	closed bool
}

func (c *client) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.from), 1))
}

func (c *client) Close() error { c.closed = true; return nil }

func TestLimits(t *testing.T) {
	l := Limits{Total: 4, PerGroup: 3}
	var all []*client
	admit := func(from string) net.Conn {
		all = append(all, &client{from: from})
		return l.Admit(all[len(all)-1])
	}
	expect := func(what, want string) {
		t.Helper()
		var got strings.Builder
		for _, c := range all {
			got.WriteString(map[bool]string{false: "o", true: "x"}[c.closed])
		}
		if got.String() != want {
			t.Fatalf("%s: got %s, want %s (x is closed)", what, &got, want)
		}
	}
	Assign(admit("10.0.0.1"), "")
	Assign(admit("10.0.0.1"), "alice")
	for range 4 {
		admit("10.0.0.1")
	}
	expect("a flood from the address of a daemon and a user", "ooxooo")
	other := admit("10.0.0.2")
	expect("another address while the listener is full", "ooxxooo")
	_ = other.Close()
	admit("2001:db8::1")
	expect("a place that has become free", "ooxxooxo")
	admit("2001:db8::2")
	expect("two addresses of one subnet", "ooxxooxxo")
}
