package facts

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// P5. The quorum counts connections, not names: b and its own half-open connection satisfy ANY 2 (b,c).
func TestP5ConnectionsCountNotNames(t *testing.T) {
	testFact(t, "P5 connections count, not names", func(l *lab) {
		a := l.primary("a")
		k := a.newProxy()
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.conf["primary_conninfo"] = strings.Replace(a.conninfo("b"), a.socket(), k.socketDir, 1)
		b.start()
		a.awaitStreaming(b)
		a.setSyncNames("'ANY 2 (b,c)'")
		w := a.commit(1)
		w.mustBlock()
		k.closeClients()
		w.mustSucceed()
		equal(l, "connections of b",
			a.query("select count(*) from pg_stat_replication where application_name = 'b'"), "2")
	})
}

// P5. A physical slot allows only one connection, so a member that must use its slot cannot count twice.
func TestP5SlotRefusesSecondConnection(t *testing.T) {
	testFact(t, "P5 a physical slot refuses the second connection", func(l *lab) {
		a := l.primary("a")
		a.query("select pg_create_physical_replication_slot('b', true)")
		a.physical("b", "b", a.flushLSN())
		_, err := a.stream("replication=true application_name=b",
			"START_REPLICATION SLOT b PHYSICAL "+a.flushLSN().String())
		equal(l, "SQLSTATE", sqlState(err), "55006")
	})
}

// P5. Any client that streams under a member's name counts as that member, even one that cannot be promoted.
func TestP5AnyReceiverWithMemberNameCounts(t *testing.T) {
	testFact(t, "P5 any replication client with a member's name counts", func(l *lab) {
		a := l.primary("a")
		a.setSyncNames("'ANY 1 (b)'")
		w := a.commit(1)
		w.mustBlock()
		r := a.physical("b", "", 1<<20*(a.flushLSN()>>20))
		r.awaitReceived(a.flushLSN())
		r.release(w)
	})
}

// P5. The same with pg_receivewal. Names are compared case-insensitively.
func TestP5PgReceivewalCounts(t *testing.T) {
	testFact(t, "P5 … including pg_receivewal --synchronous, regardless of letter case", func(l *lab) {
		binary := l.tool("pg_receivewal")
		a := l.primary("a")
		a.setSyncNames(`'ANY 1 ("B")'`)
		w := a.commit(1)
		w.mustBlock()
		l.runInBackground(binary, "--synchronous", "--no-loop", "-D", tempDir(t), "-d",
			strings.Trim(a.conninfo("b"), "'"))
		w.mustSucceed()
	})
}

// runInBackground runs a binary until the test ends.
func (l *lab) runInBackground(binary string, args ...string) {
	l.Helper()
	cmd := pgtest.Command(l.T, binary, args...)
	l.must(cmd.Start())
	l.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}
