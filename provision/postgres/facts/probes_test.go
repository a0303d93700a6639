package facts

import (
	"testing"

	"github.com/pgctl/pgctl/provision/postgres/control"
)

// unaided is a primary without a WAL writer: what is flushed, a session flushed.
func unaided(l *lab) *server {
	a := l.primary("a").quiet()
	a.freeze(a.child("walwriter"))
	return a
}

// flushed reports whether all inserted WAL is flushed.
func (s *server) flushed() bool {
	s.Helper()
	const segmentSize = 1 << 20
	return control.LastRecordEnd(s.position("select pg_current_wal_insert_lsn()"), segmentSize) <= s.end()
}

// A transaction that only took an xid writes a commit record, but neither flushes it nor waits for standbys:
// there is nothing in it that could be lost. So it is no probe.
func TestXidAloneIsNotFlushed(t *testing.T) {
	on(t, "a transaction with only an xid is neither flushed nor waited for", func(l *lab) {
		a := unaided(l)
		a.names(nobody)
		w := a.commit(1)
		w.waits()
		a.connect("").begin("select pg_current_xact_id()").returns()
		equal(l, "flushed", a.flushed(), false)
	})
}

// A transactional message is flushed by its commit, and waited for.
func TestTransactionalMessageIsFlushed(t *testing.T) {
	on(t, "a transactional pg_logical_emit_message is flushed and waited for", func(l *lab) {
		a := unaided(l)
		a.ask("select pg_logical_emit_message(true, 'pgctl', '')") // synchronous_commit is local here
		equal(l, "flushed", a.flushed(), true)
		a.names(nobody)
		a.connect("").begin("select pg_logical_emit_message(true, 'pgctl', '')").waits()
	})
}

// One outside a transaction is flushed by the WAL writer, whenever it comes to it.
func TestMessageOutsideTransactionIsNotFlushed(t *testing.T) {
	on(t, "a non-transactional pg_logical_emit_message is left to the WAL writer", func(l *lab) {
		a := unaided(l)
		a.insert(1, 1)
		equal(l, "flushed before", a.flushed(), true)
		a.ask("select pg_logical_emit_message(false, 'pgctl', '')")
		equal(l, "flushed", a.flushed(), false)
		a.thaw(a.child("walwriter"))
		l.until("the WAL writer has flushed it", a.flushed)
	})
}
