package facts

import (
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

// conflictedStandby returns a primary, a standby blocked by a snapshot conflict, and the conflicting session.
func conflictedStandby(l *lab) (a, b *instance, query *session) {
	a = l.primary("a")
	a.insert(1, 1000)
	b = l.newInstance("b")
	b.write("standby.signal", "")
	b.conf["primary_conninfo"] = a.conninfo("b")
	b.conf["max_standby_streaming_delay"] = "-1"
	b.start()
	a.awaitStreaming(b)
	b.awaitReplay(a.flushLSN())
	query = b.connect("")
	query.sql("begin isolation level repeatable read")
	query.sql("select count(*) from t")
	a.query("delete from t")
	a.query("vacuum t")
	end := a.insert(1, 1)
	eventually.True(b.T, "b has the WAL", func() bool { return b.received() >= end })
	b.awaitResult("select wait_event from pg_stat_activity where backend_type = 'startup'", "RecoveryConflictSnapshot")
	if b.replayed() >= end {
		l.Fatal("replay is not blocked")
	}
	return a, b, query
}

// checkDetachWhileBlocked shows that clearing primary_conninfo is not enough for a promise while replay is
// blocked: the WAL receiver keeps acknowledging. Once signaled, it does not restart until replay reaches the
// end of local WAL. release unblocks replay.
func checkDetachWhileBlocked(l *lab, a, b *instance, release func()) {
	b.set("primary_conninfo", "''")
	a.setSyncNames("'ANY 1 (b)'")
	for x := range 3 {
		a.commit(100 + x).mustSucceed()
		time.Sleep(quietPeriod / 3)
	}
	receiver := b.child("walreceiver")
	l.must(syscall.Kill(receiver, syscall.SIGTERM)) // pg_terminate_backend accepts only backends
	eventually.True(b.T, "the receiver is gone", func() bool { return b.find("walreceiver") == 0 })
	b.set("primary_conninfo", a.conninfo("b"))
	w := a.commit(110)
	w.mustBlock()
	if pid := b.find("walreceiver"); pid != 0 {
		l.Errorf("WAL receiver %d restarted as %d", receiver, pid)
	}
	release()
	w.mustSucceed()
}

// P10. A startup process that waits on a recovery conflict ignores changes of primary_conninfo.
func TestP10ConflictedStandbyKeepsStreaming(t *testing.T) {
	testFact(t, "P10 a standby in a recovery conflict keeps acknowledging without primary_conninfo", func(l *lab) {
		a, b, query := conflictedStandby(l)
		checkDetachWhileBlocked(l, a, b, func() { query.sql("commit") })
	})
}

// P10. The same holds while replay is paused.
func TestP10PausedStandbyKeepsStreaming(t *testing.T) {
	testFact(t, "P10 … and one that is paused", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		b.query("select pg_wal_replay_pause()")
		a.insert(1, 1)
		b.awaitResult("select pg_get_wal_replay_pause_state()", "paused")
		checkDetachWhileBlocked(l, a, b, func() { b.query("select pg_wal_replay_resume()") })
	})
}

// P10. A recovery conflict also blocks promotion. Reloading a lower max_standby_streaming_delay has no
// effect; the session must be terminated.
func TestP10PromotionWaitsForConflict(t *testing.T) {
	testFact(t, "P10 promotion waits on the conflict until its session is terminated", func(l *lab) {
		a, b, _ := conflictedStandby(l)
		a.stop(syscall.SIGQUIT)
		b.write("promote", "")
		b.signal(syscall.SIGUSR1)
		b.set("max_standby_streaming_delay", "0")
		l.consistently("b is in recovery", func() bool { return b.query("select pg_is_in_recovery()") == "t" })
		begin := time.Now()
		b.query(`select pg_terminate_backend(pid) from pg_stat_activity
			where backend_xmin is not null and pid <> pg_backend_pid()`)
		b.awaitResult("select pg_is_in_recovery()", "f")
		l.measured("promoted %s after the session was terminated", time.Since(begin).Round(time.Millisecond))
	})
}

// An idle startup process applies a new primary_conninfo immediately. wal_retrieve_retry_interval only delays
// reconnecting after the upstream closed the connection.
func TestUpstreamChangesAtOnce(t *testing.T) {
	testFact(t, "an idle standby changes upstream immediately; only reconnects are delayed", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		b.set("wal_retrieve_retry_interval", "'1h'")
		b.awaitReplay(a.insert(1, 1))
		begin := time.Now()
		b.detach()
		gone := time.Now()
		b.follow(a)
		a.awaitStreaming(b)
		l.measured("receiver gone after %s, streaming again after %s (with two reloads seen)",
			gone.Sub(begin).Round(time.Millisecond), time.Since(gone).Round(time.Millisecond))
		a.query("select pg_terminate_backend(pid) from pg_stat_replication")
		eventually.True(b.T, "the receiver is gone", func() bool { return b.find("walreceiver") == 0 })
		l.consistently("the receiver stays down", func() bool { return b.find("walreceiver") == 0 })
		b.set("wal_retrieve_retry_interval", "'100ms'")
		b.awaitReplay(a.insert(2, 2))
	})
}
