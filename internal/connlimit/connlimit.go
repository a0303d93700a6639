// Package connlimit keeps the clients of a listener from using up the daemon's descriptors and memory.
//
// Each connection belongs to a group, at first that of its address. Where a limit is reached, an old connection is
// closed instead of the new one being refused. Idle connections therefore cannot lock anybody out, not even a daemon
// that shares its address with the tenant who opens them.
package connlimit

import (
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// Limits counts the connections of one listener. It is safe for concurrent use, and must not be copied.
type Limits struct {
	Total    int // beyond it, the oldest connection of the largest group is closed
	PerGroup int // beyond it, the oldest connection of that group is closed

	mu     sync.Mutex
	groups map[string][]*conn // oldest first
	count  int
}

type conn struct {
	net.Conn
	limits *Limits
	group  string // empty once it is closed or exempt
}

// Listener returns inner, with each accepted connection passed through Admit.
func (l *Limits) Listener(inner net.Listener) net.Listener { return listener{inner, l} }

type listener struct {
	net.Listener
	limits *Limits
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.limits.Admit(c), nil
}

// Admit counts c until the result is closed.
func (l *Limits) Admit(c net.Conn) net.Conn {
	counted := &conn{Conn: c, limits: l, group: "new"}
	l.move(counted, AddressGroup(c.RemoteAddr().String()))
	return counted
}

// AddressGroup returns the group of a client at IP:PORT: its address or, as any host can have many, its IPv6 subnet.
func AddressGroup(remote string) string {
	from, _ := netip.ParseAddrPort(remote) // others, such as Unix sockets, form one group
	if addr := from.Addr().Unmap(); !addr.Is6() {
		return addr.String()
	}
	return netip.PrefixFrom(from.Addr(), 64).Masked().String()
}

// Assign moves a connection, or the TLS connection on top of one, to the group of the client that has authenticated on
// it. An empty group exempts it from the limits for good. Assign ignores connections that Admit has not returned.
func Assign(c net.Conn, group string) {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if counted, ok := c.(*conn); ok {
		counted.limits.move(counted, group)
	}
}

func (c *conn) Close() error {
	c.limits.move(c, "")
	return c.Conn.Close()
}

func (l *Limits) move(c *conn, group string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.group == "" || c.group == group {
		return
	}

	l.remove(c)
	if group == "" {
		return
	}

	if l.groups == nil {
		l.groups = map[string][]*conn{}
	}
	c.group = group
	l.groups[group] = append(l.groups[group], c)
	l.count++
	if len(l.groups[group]) <= l.PerGroup && l.count <= l.Total {
		return
	}

	for name, members := range l.groups {
		if len(members) > len(l.groups[group]) || (len(l.groups[group]) == 1 && name != group) {
			group = name
		}
	}
	oldest := l.groups[group][0]
	l.remove(oldest)
	_ = oldest.Conn.Close() // its handler sees the error
}

func (l *Limits) remove(c *conn) {
	if at := slices.Index(l.groups[c.group], c); at >= 0 {
		l.groups[c.group] = slices.Delete(l.groups[c.group], at, at+1)
		l.count--
	}
	if len(l.groups[c.group]) == 0 {
		delete(l.groups, c.group)
	}
	c.group = ""
}
