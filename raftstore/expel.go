package raftstore

import (
	"crypto/tls"
	"net"
)

// enforceRevocations closes accepted connections when this server learns that their certificate was revoked.
func (s *Store) expel() {
	for index := uint64(0); ; {
		state, err := s.Wait(s.ctx, index, CertificatesTopic)
		if err != nil {
			return
		}
		index = state.index
		s.transport.recheck()
	}
}

// markAccepted registers an authenticated connection for closeRevoked.
func (t *transport) admitted(tcp, conn net.Conn) {
	secured, ok := conn.(*tls.Conn)
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, open := t.conns[tcp]; open && ok {
		t.conns[tcp] = secured
	}
}

func (t *transport) recheck() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for tcp, conn := range t.conns {
		if conn == nil || t.dialer.judge == nil || t.dialer.judge("", conn.ConnectionState()) == nil {
			continue
		}
		t.dialer.log.Warn("closing connection with a revoked certificate", "peer", tcp.RemoteAddr().String())
		_ = tcp.Close() // unblocks the connection's handler
	}
}
