package facts

import (
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

const blockCommits = `'ANY 1 ("pgctl-nobody")'`

// P4. Each WAL sender reloads synchronous_standby_names on its own, so a commit can be released by a mix of
// the old and new values. Here b's sender has the old value and c's the new one, and a commit flushed only by
// b returns.
func TestP4SyncNamesChangeIsNotAtomic(t *testing.T) {
	testFact(t, "P4 a change of synchronous_standby_names is not atomic", func(l *lab) {
		a := l.primary("a")
		l.standby("b", a)
		c := a.physical("c", "", a.flushLSN())
		c.acknowledge(a.flushLSN())
		a.setSyncNames("'ANY 2 (b,c,x)'")
		a.awaitResult("select count(*) from pg_stat_replication where sync_state = 'quorum'", "2")
		before := a.flushLSN()
		c.acknowledge(before)
		w := a.commit(1)
		w.mustBlock()
		a.awaitResult("select flush_lsn >= pg_current_wal_flush_lsn() from pg_stat_replication "+
			"where application_name = 'b'", "t")
		// Every process reloads except b's WAL sender.
		a.freeze(a.sender("b"))
		a.set("synchronous_standby_names", "'ANY 1 (c)'")
		if l.major < 19 { // from then on, a reload releases commits without waiting for a reply
			w.mustBlock()
		}
		eventually.True(l.T, "the commit returns", func() bool {
			c.acknowledge(before)
			return w.finished()
		})
		w.mustSucceed()
	})
}

// P4. The checkpointer publishes whether commits wait at all. While it hangs, the previous state applies,
// regardless of what SHOW returns.
func TestP4CheckpointerDecidesWhetherToWait(t *testing.T) {
	testFact(t, "P4 the checkpointer decides whether commits wait", func(l *lab) {
		a := l.primary("a")
		checkpointer := a.child("checkpointer")
		a.freeze(checkpointer)
		a.set("synchronous_standby_names", blockCommits)
		equal(l, "SHOW", a.queryFresh("show synchronous_standby_names"), `ANY 1 ("pgctl-nobody")`)
		a.commit(1).mustSucceed()
		a.thaw(checkpointer)
		client := a.connect("")
		eventually.True(a.T, "commits wait", func() bool {
			w := client.execAsync("insert into t values (2)")
			eventually.True(l.T, "an outcome", func() bool {
				return w.finished() ||
					a.query("select count(*) from pg_stat_activity where wait_event = 'SyncRep'") != "0"
			})
			return !w.finished()
		})

		a.freeze(checkpointer)
		a.set("synchronous_standby_names", "''")
		equal(l, "SHOW", a.queryFresh("show synchronous_standby_names"), "")
		w := a.commit(3)
		w.mustBlock()
		a.thaw(checkpointer)
		w.mustSucceed()
	})
}

// P4. The value of synchronous_standby_names at startup applies from the first commit, even if the
// checkpointer hangs, on a primary and on a promoted standby. This holds since the minor releases of May
// 2025, such as 15.13.
func TestP4SyncNamesApplyFromStartup(t *testing.T) {
	testFact(t, "P4 synchronous_standby_names set at startup applies from the first commit", func(l *lab) {
		a := l.newInstance("a")
		a.conf["synchronous_standby_names"] = blockCommits
		a.launch()
		a.freeze(a.child("checkpointer"))
		a.awaitReady()
		a.commit(1).mustBlock()
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.conf["synchronous_standby_names"] = blockCommits
		b.launch()
		b.freeze(b.child("checkpointer"))
		b.awaitReady()
		b.promote()
		b.commit(1).mustBlock()
	})
}

// P4. A value set while the checkpointer hangs does not take effect through a promotion.
func TestP4PromotionDoesNotApplySyncNames(t *testing.T) {
	testFact(t, "P4 … but a later value needs the checkpointer, even across a promotion", func(l *lab) {
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.start()
		b.freeze(b.child("checkpointer"))
		b.set("synchronous_standby_names", blockCommits)
		b.promote()
		equal(l, "SHOW", b.queryFresh("show synchronous_standby_names"), `ANY 1 ("pgctl-nobody")`)
		b.commit(1).mustSucceed()
	})
}

// P4. In pg_stat_replication, sync_priority reflects the WAL sender's configuration and sync_state that of
// the querying session. Together they can show a rule that no process uses.
func TestP4SyncPriorityAndStateCanDisagree(t *testing.T) {
	testFact(t, "P4 sync_priority comes from the WAL sender, sync_state from the querying session", func(l *lab) {
		a := l.primary("a")
		l.standby("b", a)
		l.standby("c", a)
		const b = "select sync_priority || ':' || sync_state from pg_stat_replication where application_name = 'b'"
		a.set("synchronous_standby_names", "'ANY 1 (b,c)'")
		a.awaitResult(b, "1:quorum")
		senders := []int{a.sender("b"), a.sender("c")}
		for _, pid := range senders {
			a.freeze(pid)
		}
		a.set("synchronous_standby_names", "'FIRST 1 (c,b)'")
		equal(l, "b, senders frozen", a.queryFresh(b), "1:sync")
		for _, pid := range senders {
			a.thaw(pid)
		}
		a.awaitResult(b, "2:potential")
	})
}

// P4. A WAL sender handles a pending reload before it reads replies. A reply for WAL written after the reload
// therefore proves that the sender uses the new value. sync.Confirm relies on this.
func TestP4SenderReloadsBeforeItReadsReplies(t *testing.T) {
	testFact(t, "P4 a WAL sender reloads before it reads replies", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := a.physical("b", "", a.flushLSN())
		b.acknowledge(a.flushLSN())
		a.setSyncNames("'ANY 1 (b)'")
		a.awaitResult("select sync_state from pg_stat_replication", "quorum")
		w := a.commit(1)
		w.mustBlock()
		pid := a.sender("b")
		a.freeze(pid)
		b.acknowledge(a.flushLSN()) // queued in the socket before the reload
		a.set("synchronous_standby_names", "'ANY 2 (b,c)'")
		a.thaw(pid)
		a.awaitResult("select sync_priority from pg_stat_replication where flush_lsn = pg_current_wal_flush_lsn()", "1")
		w.mustBlock()
		a.must(syscall.Kill(pid, syscall.SIGTERM))
	})
}

// P4. An instance started with an unsatisfiable synchronous_standby_names can adopt its first sync rule and
// open in a single reload. Whichever process lags, no commit returns before the standby has flushed it.
func TestP4FirstRuleAppliesImmediately(t *testing.T) {
	testFact(t, "P4 replacing an unsatisfiable synchronous_standby_names is safe immediately", func(l *lab) {
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.conf["synchronous_standby_names"] = blockCommits
		b.start()
		c := l.standby("c", b)
		b.promote()
		c.awaitReplay(b.flushLSN())
		sender := b.sender("c")
		receiver := c.child("walreceiver")
		b.freeze(b.child("checkpointer"))
		b.freeze(sender)
		b.set("synchronous_standby_names", "'ANY 1 (c)'")
		w := b.commit(1)
		w.mustBlock()
		c.freeze(receiver)
		b.thaw(sender)
		w.mustBlock()
		c.thaw(receiver)
		w.mustSucceed()
	})
}
