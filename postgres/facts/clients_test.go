package facts

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

// refusingSocket returns a directory with a stale socket file, as left by a killed postmaster.
func (l *lab) refusingSocket() string {
	l.Helper()
	dir := filepath.Join(l.dir, "refused")
	l.must(os.Mkdir(dir, 0o755))
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: filepath.Join(dir, socketFile)})
	l.must(err)
	l.must(os.Chmod(filepath.Join(dir, socketFile), 0o777))
	listener.SetUnlinkOnClose(false)
	l.must(listener.Close())
	return dir
}

// resettingPort returns a loopback port that accepts connections and resets them after the first byte.
func (l *lab) resettingPort() string {
	l.Helper()
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	l.must(err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := listener.AcceptTCP()
			if err != nil {
				return
			}
			_, _ = c.Read(make([]byte, 1))
			_, _ = c.SetLinger(0), c.Close() // closing with linger 0 sends RST
		}
	}()
	l.Cleanup(func() {
		_ = listener.Close()
		<-done
	})
	_, port, err := net.SplitHostPort(listener.Addr().String())
	l.must(err)
	return port
}

// With several hosts, libpq skips one that is unreachable, refuses the connection or is starting up. It gives
// up at one that rejects authentication or resets an accepted connection. A closed instance therefore refuses
// connections where it can.
func TestClientStopsAtRefusedAuthentication(t *testing.T) {
	testFact(t, "libpq stops at rejected authentication, but skips refused connections and 57P03", func(l *lab) {
		open := l.primary("open")
		open.query("create role app login")
		open.query("create extension dblink")
		closed := l.newInstance("closed")
		closed.write("pg_hba.conf", "local all postgres trust\nlocal all all reject\n")
		closed.start()
		closed.query("create role app login")
		starting := l.newInstance("starting")
		starting.write("standby.signal", "")
		starting.conf["hot_standby"] = "off"
		starting.launch()
		eventually.True(l.T, "SQLSTATE 57P03", func() bool { _, err := starting.dial(""); return sqlState(err) == "57P03" })
		// dblink uses the libpq of the version under test.
		client := func(host, port string) string {
			answer, err := open.tryQuery(fmt.Sprintf("select pid <> pg_backend_pid() from dblink("+
				"'host=%s,%s port=%s,5432 user=app dbname=postgres target_session_attrs=read-write', "+
				"'select pg_backend_pid()') as t (pid int)",
				host, open.socket(), port))
			return answer + detail(err)
		}
		for what, c := range map[string]struct{ host, port, got string }{
			"no socket":              {"/nowhere", "5432", "t"},
			"refused":                {l.refusingSocket(), "5432", "t"},
			"57P03":                  {starting.socket(), "5432", "t"},
			"28000":                  {closed.socket(), "5432", "pg_hba.conf rejects connection"},
			"reset after acceptance": {"127.0.0.1", l.resettingPort(), `connection to server at "127.0.0.1"`},
		} {
			if got := client(c.host, c.port); !strings.Contains(got, c.got) {
				l.Errorf("%s: %q does not contain %q", what, got, c.got)
			}
		}
	})
}

// A healthy instance at max_connections still accepts replication connections.
func TestFullServerAnswersReplication(t *testing.T) {
	testFact(t, "replication connections work at max_connections (53300)", func(l *lab) {
		a := l.primary("a")
		var err error
		for n := 0; err == nil; n++ {
			if n > 20 {
				l.Fatal("more sessions than max_connections")
			}
			_, err = a.dial("")
		}
		equal(l, "SQLSTATE", sqlState(err), "53300")
		c := a.connect("replication=true")
		if c.sql("IDENTIFY_SYSTEM") == "" {
			l.Error("no system identifier")
		}
	})
}

// dialAsync connects in the background and delivers the result on the channel.
func (s *instance) dialAsync(options string) chan error {
	opened := make(chan error, 1)
	go func() {
		_, err := s.dial(options)
		opened <- err
	}()
	return opened
}

// New sessions hang while a catalog that they read at startup is locked, for example by VACUUM FULL.
func TestLockedCatalogHangsSessions(t *testing.T) {
	testFact(t, "a lock on pg_class or pg_database blocks new sessions, but not replication", func(l *lab) {
		a := l.primary("a")
		lock := a.connect("")
		for _, catalog := range []string{"pg_class", "pg_database"} {
			lock.sql("begin; lock " + catalog + " in access exclusive mode")
			session := a.dialAsync("")
			l.consistently("the session hangs", func() bool { return len(session) == 0 })
			c := a.connect("replication=true")
			if c.sql("IDENTIFY_SYSTEM") == "" {
				l.Error("no system identifier")
			}
			lock.sql("rollback")
			l.must(<-session)
		}
	})
}

// A lock on pg_authid blocks every login, even for replication or an unknown role. Only messages that precede
// authentication, such as SSLRequest, get a response.
func TestLockedRolesHangReplication(t *testing.T) {
	testFact(t, "a lock on pg_authid blocks replication connections too, but not SSLRequest", func(l *lab) {
		a := l.primary("a")
		lock := a.connect("")
		lock.sql("begin; lock pg_authid in access exclusive mode")
		session := a.dialAsync("")
		replication := a.dialAsync("replication=true")
		unknown := a.dialAsync("user=unknown")
		l.consistently("all hang", func() bool { return len(session)+len(replication)+len(unknown) == 0 })
		c, err := net.Dial("unix", filepath.Join(a.socket(), socketFile))
		l.must(err)
		defer c.Close()
		l.must(c.SetDeadline(time.Now().Add(waitTimeout)))
		_, err = c.Write([]byte{0, 0, 0, 8, 4, 210, 22, 47}) // SSLRequest
		l.must(err)
		answer := []byte{0}
		_, err = c.Read(answer)
		if err != nil || answer[0] != 'N' {
			l.Errorf("answered %q, %v", answer, err)
		}
		lock.sql("rollback")
		l.must(<-session)
		l.must(<-replication)
		equal(l, "SQLSTATE of an unknown role", sqlState(<-unknown), "28000")
	})
}
