package facts

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// blockedPrimary is a primary whose commits wait for nobody who exists.
func blockedPrimary(l *lab) *instance {
	a := l.newInstance("a")
	a.conf["synchronous_standby_names"] = blockCommits
	a.start()
	return a
}

// interrupt runs pg_cancel_backend or pg_terminate_backend against the session of a statement.
func (w *call) interrupt(function string) {
	w.Helper()
	w.instance.query(fmt.Sprintf("select %s(%d)", function, w.conn.PID()))
}

// P9. A commit that nobody acknowledged is invisible as long as its session waits, and visible once the
// server has crashed and recovered: recovery asks nobody. So a crashed leader opens by the rule only.
func TestP9CrashRecoveryShowsUnacknowledged(t *testing.T) {
	testFact(t, "P9 crash recovery makes a commit visible that nobody acknowledged", func(l *lab) {
		a := blockedPrimary(l)
		a.commit(1).mustBlock()
		equal(l, "visible while it waits", a.countRows(1), "0")
		a.stop(syscall.SIGQUIT)
		a.start()
		equal(l, "visible after crash recovery", a.countRows(1), "1")
		equal(l, "names", a.queryFresh("show synchronous_standby_names"), `ANY 1 ("pgctl-nobody")`)
	})
}

// P9. The same within a running server, when one of its processes is killed.
func TestP9KilledBackendShowsUnacknowledged(t *testing.T) {
	testFact(t, "P9 … also the crash of another session", func(l *lab) {
		a := blockedPrimary(l)
		w := a.commit(1)
		w.mustBlock()
		other := a.connect("")
		l.must(syscall.Kill(int(other.conn.PID()), syscall.SIGKILL))
		if _, err := w.result(); err == nil {
			l.Error("the client was told of success")
		}
		a.awaitResult("select count(*) from t where x = 1", "1")
	})
}

// P9. Terminating the session that waits makes its commit visible, though its client gets an error.
func TestP9TerminatedSessionShowsUnacknowledged(t *testing.T) {
	testFact(t, "P9 terminating the waiting session makes its commit visible", func(l *lab) {
		a := blockedPrimary(l)
		w := a.commit(1)
		w.mustBlock()
		w.interrupt("pg_terminate_backend")
		if _, err := w.result(); err == nil {
			l.Error("the client was told of success")
		}
		a.awaitResult("select count(*) from t where x = 1", "1")
	})
}

// P9. Cancelling it makes it succeed with a warning that hardly any client looks at, in the extended
// protocol as in the simple one. So sessions that wait are terminated, never cancelled.
func TestP9CancelledCommitSucceeds(t *testing.T) {
	testFact(t, "P9 a cancelled commit succeeds with a warning", func(l *lab) {
		a := blockedPrimary(l)
		for x, w := range []*call{
			a.connect("").execAsync("insert into t values (0)"),
			a.connect("").execExtendedAsync("insert into t values (1)"),
		} {
			w.mustBlock()
			w.interrupt("pg_cancel_backend")
			equal(l, "command tag", w.mustSucceed(), "INSERT 0 1")
			if !strings.Contains(w.noticeText(), "canceling wait for synchronous replication due to user request") {
				l.Errorf("warned of %q", w.noticeText())
			}
			equal(l, "visible", a.countRows(x), "1")
		}
	})
}

// P9. statement_timeout is no bound for a commit that waits.
func TestP9StatementTimeoutDoesNotEndCommit(t *testing.T) {
	testFact(t, "P9 statement_timeout does not end the wait of a plain COMMIT", func(l *lab) {
		a := blockedPrimary(l)
		c := a.connect("")
		c.sql("begin")
		c.sql("insert into t values (1)")
		c.sql("set statement_timeout = 100") // not before: on a busy machine the insert itself may take longer
		c.execAsync("commit").mustBlock()
		a.connect("options='-c statement_timeout=100'").execExtendedAsync("insert into t values (2)").mustBlock()
	})
}

// P9. Within DO it ends the wait, and the block succeeds.
func TestP9StatementTimeoutEndsCommitInDo(t *testing.T) {
	testFact(t, "P9 … it does inside DO, which reports success", func(l *lab) {
		a := blockedPrimary(l)
		w := a.connect("options='-c statement_timeout=2000'").execAsync("do $$ begin insert into t values (1); commit; end $$")
		equal(l, "command tag", w.mustSucceed(), "DO")
		if !strings.Contains(w.noticeText(), "canceling wait for synchronous replication") {
			l.Errorf("warned of %q", w.noticeText())
		}
		equal(l, "visible", a.countRows(1), "1")
	})
}

// P9. In a procedure it ends the waits of the commits within, not that of the last, which CALL does itself.
func TestP9StatementTimeoutInCall(t *testing.T) {
	testFact(t, "P9 … in CALL the last commit waits for ever", func(l *lab) {
		a := blockedPrimary(l)
		a.query("create procedure p() language plpgsql as " +
			"'begin insert into t values (1); commit; insert into t values (2); end'")
		w := a.connect("options='-c statement_timeout=2000'").execAsync("call p()")
		a.awaitResult("select count(*) from t where x = 1", "1")
		w.mustBlock()
		equal(l, "the last commit is visible", a.countRows(2), "0")
	})
}

// P9. Nor is transaction_timeout a bound.
func TestP9TransactionTimeoutDoesNotEndCommit(t *testing.T) {
	testFact(t, "P9 transaction_timeout does not end the wait of a COMMIT", func(l *lab) {
		if l.major < 17 {
			l.unsupported("no transaction_timeout before 17")
		}
		a := blockedPrimary(l)
		c := a.connect("options='-c transaction_timeout=100'")
		c.execAsync("begin; insert into t values (1); commit").mustBlock()
	})
}
