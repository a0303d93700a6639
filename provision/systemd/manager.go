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
)

// manager is a connection to systemd itself, without the bus between, as systemctl has it: a host whose bus has failed can
// still start its servers. One is made for each start, since systemd tells everybody who is connected of everything, and
// cuts all connections when it is upgraded.
type manager struct {
	conn    *dbus.Conn
	signals chan *dbus.Signal
	cancel  context.CancelFunc
}

// connect makes a connection that outlives ctx by as much as it takes to say goodbye.
func connect(ctx context.Context) (*manager, error) {
	connCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout+cancelTimeout)
	conn, err := dbus.Dial("unix:path=/run/systemd/private", dbus.WithContext(connCtx))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	m := &manager{conn: conn, signals: make(chan *dbus.Signal, 100), cancel: cancel} // a start has some 40
	conn.Signal(m.signals)
	defer context.AfterFunc(ctx, m.close)()
	if err := conn.Auth([]dbus.Auth{dbus.AuthExternal("0")}); err != nil { // only root may
		m.close()
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	if err := m.ping(ctx); err != nil {
		m.close()
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	return m, nil
}

// ping returns when systemd answers. What it reads together with the end of the handshake it looks at only when more
// comes, and if there are files in it, it hangs up.
func (m *manager) ping(ctx context.Context) error {
	for timeout := time.Millisecond; ; timeout *= 2 {
		pingCtx, cancel := context.WithTimeout(ctx, timeout)
		err := m.conn.Object(destination, "/org/freedesktop/systemd1").CallWithContext(pingCtx, "org.freedesktop.DBus.Peer.Ping", 0).Err
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

func (m *manager) close() {
	_ = m.conn.Close() // all that counts was answered
	m.cancel()
}

func (m *manager) call(ctx context.Context, method string, args ...any) *dbus.Call {
	return m.conn.Object(destination, "/org/freedesktop/systemd1").CallWithContext(ctx, managerInterface+"."+method, 0, args...)
}

// isDBusError says whether systemd answered with one of these errors.
func isDBusError(err error, names ...string) bool {
	reply, ok := errors.AsType[dbus.Error](err)
	for _, name := range names {
		if ok && (reply.Name == destination+"."+name || reply.Name == "org.freedesktop.DBus.Error."+name) {
			return true
		}
	}
	return false
}
