package facts

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// blockedPrimary starts a primary whose commits wait for a nonexistent standby.
func blockedPrimary(l *lab) *instance {
	a := l.newInstance("a")
	a.conf["synchronous_standby_names"] = blockCommits
	a.start()
	return a
}

// interrupt calls pg_cancel_backend or pg_terminate_backend on the statement's session.
func (w *call) interrupt(function string) {
	w.Helper()
	w.instance.query(fmt.Sprintf("select %s(%d)", function, w.conn.PID()))
}

// P9. An unacknowledged commit is invisible while its session waits, but visible after crash recovery. A
// crashed primary must therefore confirm its sync rule before it opens.
func TestP9CrashRecoveryShowsUnacknowledged(t *testing.T) {
	testFact(t, "P9 crash recovery makes an unacknowledged commit visible", func(l *lab) {
		a := blockedPrimary(l)
		a.commit(1).mustBlock()
		equal(l, "visible while it waits", a.countRows(1), "0")
		a.stop(syscall.SIGQUIT)
		a.start()
		equal(l, "visible after crash recovery", a.countRows(1), "1")
		equal(l, "names", a.queryFresh("show synchronous_standby_names"), `ANY 1 ("pgctl-nobody")`)
	})
}

// P9. The same happens in the automatic restart after a backend crash.
func TestP9KilledBackendShowsUnacknowledged(t *testing.T) {
	testFact(t, "P9 … as does the crash of another backend", func(l *lab) {
		a := blockedPrimary(l)
		w := a.commit(1)
		w.mustBlock()
		other := a.connect("")
		l.must(syscall.Kill(int(other.conn.PID()), syscall.SIGKILL))
		if _, err := w.result(); err == nil {
			l.Error("commit succeeded, want an error")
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
			l.Error("commit succeeded, want an error")
		}
		a.awaitResult("select count(*) from t where x = 1", "1")
	})
}

// P9. Canceling the wait makes the commit succeed with a warning that most clients ignore, in both query
// protocols. pgctl therefore terminates waiting sessions and never cancels them.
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
				l.Errorf("notices = %q", w.noticeText())
			}
			equal(l, "visible", a.countRows(x), "1")
		}
	})
}

// P9. statement_timeout does not limit the wait for standbys.
func TestP9StatementTimeoutDoesNotEndCommit(t *testing.T) {
	testFact(t, "P9 statement_timeout does not end the wait of a plain COMMIT", func(l *lab) {
		a := blockedPrimary(l)
		c := a.connect("")
		c.sql("begin")
		c.sql("insert into t values (1)")
		c.sql("set statement_timeout = 100") // set last: the insert may take longer on a busy machine
		c.execAsync("commit").mustBlock()
		a.connect("options='-c statement_timeout=100'").execExtendedAsync("insert into t values (2)").mustBlock()
	})
}

// P9. Inside DO, statement_timeout cancels the wait and the block succeeds.
func TestP9StatementTimeoutEndsCommitInDo(t *testing.T) {
	testFact(t, "P9 … it does inside DO, which reports success", func(l *lab) {
		a := blockedPrimary(l)
		w := a.connect("options='-c statement_timeout=2000'").
			execAsync("do $$ begin insert into t values (1); commit; end $$")
		equal(l, "command tag", w.mustSucceed(), "DO")
		if !strings.Contains(w.noticeText(), "canceling wait for synchronous replication") {
			l.Errorf("notices = %q", w.noticeText())
		}
		equal(l, "visible", a.countRows(1), "1")
	})
}

// P9. In a procedure, statement_timeout cancels the wait of an explicit COMMIT, but not of the final implicit
// one.
func TestP9StatementTimeoutInCall(t *testing.T) {
	testFact(t, "P9 … in CALL the final commit keeps waiting", func(l *lab) {
		a := blockedPrimary(l)
		a.query("create procedure p() language plpgsql as " +
			"'begin insert into t values (1); commit; insert into t values (2); end'")
		w := a.connect("options='-c statement_timeout=2000'").execAsync("call p()")
		a.awaitResult("select count(*) from t where x = 1", "1")
		w.mustBlock()
		equal(l, "the last commit is visible", a.countRows(2), "0")
	})
}

// P9. transaction_timeout does not limit the wait either.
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
