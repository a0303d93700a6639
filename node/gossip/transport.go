package gossip

import (
	"io"
	"net"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/pgctl/pgctl/internal/connlimit"
)

// maxStream limits what is read from an incoming connection, in bytes. It fits the state of about 2,500 hosts.
const maxStream = 1 << 20

// transport limits incoming connections. They are all short, and none is authenticated before its end.
type transport struct {
	*memberlist.NetTransport
	streams chan net.Conn
	stopped chan struct{}
	stop    func()
}

// listen opens the sockets that memberlist would, and updates settings if their port is 0.
func listen(settings *memberlist.Config) (memberlist.Transport, error) {
	config := &memberlist.NetTransportConfig{
		BindAddrs: []string{settings.BindAddr},
		BindPort:  settings.BindPort,
		Logger:    settings.Logger,
	}
	inner, err := memberlist.NewNetTransport(config)
	for tries := 1; err != nil && settings.BindPort == 0 && tries < 10; tries++ { // the UDP port may be taken
		inner, err = memberlist.NewNetTransport(config)
	}
	if err != nil {
		return nil, err
	}

	if settings.BindPort == 0 {
		settings.BindPort = inner.GetAutoBindPort()
		settings.AdvertisePort = inner.GetAutoBindPort()
	}

	t := &transport{NetTransport: inner, streams: make(chan net.Conn), stopped: make(chan struct{})}
	t.stop = sync.OnceFunc(func() { close(t.stopped) })
	go t.admit(&connlimit.Limits{Total: 32, PerGroup: 8})
	return t, nil
}

func (t *transport) admit(limits *connlimit.Limits) {
	for {
		select {
		case conn := <-t.NetTransport.StreamCh():
			conn = limits.Admit(conn)
			select {
			case t.streams <- stream{conn, io.LimitReader(conn, maxStream)}:
			case <-t.stopped:
				_ = conn.Close()
			}
		case <-t.stopped:
			return
		}
	}
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport. The listener must be able to hand over a connection until it has stopped.
func (t *transport) Shutdown() error {
	defer t.stop()
	return t.NetTransport.Shutdown()
}

type stream struct {
	net.Conn
	limited io.Reader
}

func (s stream) Read(p []byte) (int, error) { return s.limited.Read(p) }
