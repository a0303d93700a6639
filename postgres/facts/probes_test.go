package facts

import (
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/wal"
)

// primaryWithoutWALWriter starts a primary with a suspended WAL writer, so that only sessions flush WAL.
func primaryWithoutWALWriter(l *lab) *instance {
	a := l.primary("a").freezeBgwriter()
	a.freeze(a.child("walwriter"))
	return a
}

// flushed reports whether all inserted WAL is flushed.
func (s *instance) flushed() bool {
	s.Helper()
	const segmentSize = 1 << 20
	return wal.LastRecordEnd(s.position("select pg_current_wal_insert_lsn()"), segmentSize) <= s.flushLSN()
}

// A transaction that only takes an XID writes a commit record, but neither flushes it nor waits for standbys.
// It cannot serve as a probe.
func TestXidAloneIsNotFlushed(t *testing.T) {
	testFact(t, "a transaction with only an xid is neither flushed nor waited for", func(l *lab) {
		a := primaryWithoutWALWriter(l)
		a.setSyncNames(blockCommits)
		w := a.commit(1)
		w.mustBlock()
		a.connect("").execAsync("select pg_current_xact_id()").mustSucceed()
		equal(l, "flushed", a.flushed(), false)
	})
}

// The commit of a transactional message is flushed and waits for standbys.
func TestTransactionalMessageIsFlushed(t *testing.T) {
	testFact(t, "a transactional pg_logical_emit_message is flushed and waited for", func(l *lab) {
		a := primaryWithoutWALWriter(l)
		a.query("select pg_logical_emit_message(true, 'pgctl', '')") // synchronous_commit is local here
		equal(l, "flushed", a.flushed(), true)
		a.setSyncNames(blockCommits)
		a.connect("").execAsync("select pg_logical_emit_message(true, 'pgctl', '')").mustBlock()
	})
}

// A non-transactional message is flushed later by the WAL writer.
func TestMessageOutsideTransactionIsNotFlushed(t *testing.T) {
	testFact(t, "a non-transactional pg_logical_emit_message is left to the WAL writer", func(l *lab) {
		a := primaryWithoutWALWriter(l)
		a.insert(1, 1)
		equal(l, "flushed before", a.flushed(), true)
		a.query("select pg_logical_emit_message(false, 'pgctl', '')")
		equal(l, "flushed", a.flushed(), false)
		a.thaw(a.child("walwriter"))
		eventually.True(l.T, "the WAL writer has flushed it", a.flushed)
	})
}
