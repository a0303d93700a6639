package raftstore

import (
	"context"
	"errors"
	"net"
	"sync"
)

// network connects the servers of a group and can partition any of them in both directions.
type network struct {
	mu    sync.Mutex
	cut   map[string]bool // by address
	conns map[*networkConn]bool
}

// networkConn is the dialing end of a connection.
type networkConn struct {
	net.Conn
	from, to string
	of       *network
}

func newNetwork() *network { return &network{cut: map[string]bool{}, conns: map[*networkConn]bool{}} }

// dialer returns a server's Config.Dial function.
func (n *network) dialer(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, kind, to string) (net.Conn, error) {
		if n.isCut(from) || n.isCut(to) {
			return nil, errors.New("no route: cut off")
		}
		conn, err := (&net.Dialer{}).DialContext(ctx, kind, to)
		if err != nil {
			return nil, err
		}
		w := &networkConn{conn, from, to, n}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns[w] = true
		if n.cut[from] || n.cut[to] {
			_ = conn.Close()
		}
		return w, nil
	}
}

func (n *network) isCut(address string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[address]
}

// set partitions or reconnects a server.
func (n *network) set(address string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[address] = cut
	for w := range n.conns {
		if cut && (w.from == address || w.to == address) {
			_ = w.Conn.Close()
		}
	}
}

// Close unregisters and closes the connection.
func (w *networkConn) Close() error {
	w.of.mu.Lock()
	delete(w.of.conns, w)
	w.of.mu.Unlock()
	return w.Conn.Close()
}
