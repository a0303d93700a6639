package facts

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// proxy forwards connections to an instance and can leave them half-open, as when a client's host loses
// power.
type proxy struct {
	socketDir string // for use as host in connection strings
	target    string

	mu    sync.Mutex
	conns []proxyConn
}

type proxyConn struct{ client, server net.Conn }

const socketFile = ".s.PGSQL.5432"

// newProxy starts a proxy in front of s.
func (s *instance) newProxy() *proxy {
	s.Helper()
	k := &proxy{socketDir: filepath.Join(s.dir, s.name+".l"), target: filepath.Join(s.socket(), socketFile)}
	s.must(os.Mkdir(k.socketDir, 0o755))
	l, err := net.Listen("unix", filepath.Join(k.socketDir, socketFile))
	s.must(err)
	s.must(os.Chmod(filepath.Join(k.socketDir, socketFile), 0o777))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for k.accept(l) {
		}
	}()
	s.Cleanup(func() {
		_ = l.Close()
		<-done
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, w := range k.conns {
			_, _ = w.client.Close(), w.server.Close()
		}
	})
	return k
}

func (k *proxy) accept(l net.Listener) bool {
	client, err := l.Accept()
	if err != nil {
		return false
	}
	server, err := net.Dial("unix", k.target)
	if err != nil {
		_ = client.Close()
		return true
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.conns = append(k.conns, proxyConn{client, server})
	go func() {
		_, _ = io.Copy(client, server)
		_ = client.Close()
	}()
	// The other direction leaves the server's end open when the client has gone.
	go func() { _, _ = io.Copy(server, client) }()
	return true
}

// closeClients closes the client side of all connections without PostgreSQL noticing.
func (k *proxy) closeClients() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.conns {
		_ = w.client.Close()
	}
}
