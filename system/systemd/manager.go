package systemd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godbus/dbus/v5"
)

const (
	destination      = "org.freedesktop.systemd1"
	managerInterface = destination + ".Manager"
	managerPath      = "/org/freedesktop/systemd1"
)

// manager is a connection to systemd's private socket, which works even if the D-Bus daemon is down.
// Connections are short-lived, because systemd sends every signal to every connection and drops them all when
// it is upgraded.
type manager struct {
	conn    *dbus.Conn
	signals chan *dbus.Signal
	cancel  context.CancelFunc
}

// connect returns a connection that outlives ctx, so that a pending job can still be cancelled.
func connect(ctx context.Context) (*manager, error) {
	connCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout+cancelTimeout)
	conn, err := dbus.Dial("unix:path=/run/systemd/private", dbus.WithContext(connCtx))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}

	m := &manager{conn: conn, signals: make(chan *dbus.Signal, 100), cancel: cancel} // a start emits about 40
	conn.Signal(m.signals)
	defer context.AfterFunc(ctx, m.close)()

	if err = conn.Auth([]dbus.Auth{dbus.AuthExternal("0")}); err == nil { // the socket accepts only root
		err = m.ping(ctx)
	}
	if err != nil {
		m.close()
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	return m, nil
}

// withManager connects to systemd and calls use. Both together may take callTimeout.
func withManager(ctx context.Context, use func(context.Context, *manager) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	m, err := connect(ctx)
	if err != nil {
		return err
	}
	defer m.close()
	return use(ctx, m)
}

// ping retries until systemd responds. systemd does not process a message that arrives together with the end
// of the handshake until more data follows, and disconnects if that message carries file descriptors.
func (m *manager) ping(ctx context.Context) error {
	for timeout := time.Millisecond; ; timeout *= 2 {
		pingCtx, cancel := context.WithTimeout(ctx, timeout)
		err := m.conn.Object(destination, managerPath).CallWithContext(pingCtx, "org.freedesktop.DBus.Peer.Ping", 0).Err
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

func (m *manager) close() {
	_ = m.conn.Close() // no reply is still needed
	m.cancel()
}

func (m *manager) call(ctx context.Context, method string, args ...any) *dbus.Call {
	return m.conn.Object(destination, managerPath).CallWithContext(ctx, managerInterface+"."+method, 0, args...)
}

// isDBusError reports whether err is a systemd or D-Bus error with one of the given unqualified names.
func isDBusError(err error, names ...string) bool {
	reply, ok := errors.AsType[dbus.Error](err)
	for _, name := range names {
		if ok && (reply.Name == destination+"."+name || reply.Name == "org.freedesktop.DBus.Error."+name) {
			return true
		}
	}
	return false
}
