package facts

import (
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

// P11. A logical replication client with a member's name acknowledges commits. It connects to a database and
// needs no replication line in pg_hba.conf, so any role with REPLICATION can do this.
func TestP11LogicalDecoderAcknowledges(t *testing.T) {
	testFact(t, "P11 a logical decoder acknowledges, with no replication line in pg_hba", func(l *lab) {
		a := l.newInstance("a")
		a.conf["wal_level"] = "logical"
		a.write("pg_hba.conf", "local all all trust\n")
		a.start()
		a.query("create role cdc login replication")
		a.query("select pg_create_logical_replication_slot('cdc', 'test_decoding')")
		_, err := a.stream("user=cdc replication=true application_name=b",
			"START_REPLICATION PHYSICAL "+a.flushLSN().String())
		equal(l, "physical replication is refused with", sqlState(err), "28000")
		a.setSyncNames("'ANY 1 (b)'")
		w := a.commit(1)
		w.mustBlock()
		r, err := a.stream("user=cdc replication=database application_name=b", "START_REPLICATION SLOT cdc LOGICAL 0/0")
		l.must(err)
		eventually.True(r.T, "the decoder gets the row", func() bool { return r.got.Load() > 0 })
		r.release(w)
	})
}

// P11. The same with pg_recvlogical.
func TestP11PgRecvlogicalAcknowledges(t *testing.T) {
	testFact(t, "P11 … with pg_recvlogical", func(l *lab) {
		binary := l.tool("pg_recvlogical")
		a := l.newInstance("a")
		a.conf["wal_level"] = "logical"
		a.start()
		a.query("select pg_create_logical_replication_slot('cdc', 'test_decoding')")
		a.setSyncNames("'ANY 1 (b)'")
		w := a.commit(1)
		w.mustBlock()
		l.runInBackground(binary, "-d", "host="+a.socket()+" user=postgres dbname=postgres application_name=b",
			"-S", "cdc",
			"--start", "-f", "/dev/null", "--status-interval=1", "--fsync-interval=1")
		w.mustSucceed()
	})
}

// P11. A base backup with a member's name cannot acknowledge commits: its WAL sender has priority 0 and no
// position. A sync rule change need not terminate it.
func TestP11BaseBackupDoesNotCount(t *testing.T) {
	testFact(t, "P11 a base backup's WAL sender has priority 0 and no position", func(l *lab) {
		a := l.primary("a")
		a.setSyncNames("'ANY 1 (b)'")
		w := a.commit(1)
		w.mustBlock()
		backup := a.connect("replication=true application_name=b")
		backup.sendOnly("BASE_BACKUP (CHECKPOINT 'fast')")
		const sender = "select sync_priority || ' ' || sync_state || ' ' || coalesce(flush_lsn::text, 'NULL') " +
			"from pg_stat_replication where application_name = 'b' and state = 'backup'"
		a.awaitResult(sender, "0 async NULL")
		w.mustBlock()
	})
}

// Closing through pg_hba.conf does not affect existing sessions. One opened on a standby can write after
// promotion, and sees success if its wait is canceled. pgctl therefore terminates existing sessions.
func TestOlderSessionSurvivesClosing(t *testing.T) {
	testFact(t, "a session that predates a pg_hba.conf change can write after promotion", func(l *lab) {
		a := l.primary("a")
		a.query("create role app login; grant all on t to app")
		b := l.standby("b", a)
		b.awaitReplay(a.flushLSN())
		app := b.connect("user=app")
		b.write("pg_hba.conf", "local all postgres trust\nlocal all all reject\n")
		b.setSyncNames(blockCommits)
		_, err := b.dial("user=app")
		equal(l, "a new session is refused with", sqlState(err), "28000")
		b.promote()
		w := app.execAsync("insert into t values (1)")
		w.mustBlock()
		w.interrupt("pg_cancel_backend")
		equal(l, "command tag in the existing session", w.mustSucceed(), "INSERT 0 1")
	})
}

// Logical decoding delivers commits that still wait for standbys, so a consumer can see changes that a
// failover loses.
func TestDecodingDeliversWaitingCommit(t *testing.T) {
	testFact(t, "a decoding slot delivers a row whose COMMIT still waits", func(l *lab) {
		a := l.newInstance("a")
		a.conf["wal_level"] = "logical"
		a.start()
		a.query("select pg_create_logical_replication_slot('cdc', 'test_decoding')")
		a.setSyncNames(blockCommits)
		w := a.commit(1)
		w.mustBlock()
		a.awaitResult("select count(*) from pg_logical_slot_peek_changes('cdc', null, null) "+
			"where data like '%INSERT%'", "1")
		equal(l, "visible", a.countRows(1), "0")
		w.mustBlock()
	})
}

// Since PostgreSQL 17, synchronized_standby_slots holds decoding back until the listed standbys have the WAL.
// It applies only to failover slots.
func TestSynchronizedStandbySlotsHoldDecodingBack(t *testing.T) {
	testFact(t, "… unless synchronized_standby_slots holds a failover slot back", func(l *lab) {
		if l.major < 17 {
			l.unsupported("no synchronized_standby_slots before 17")
		}
		a := l.newInstance("a")
		a.conf["wal_level"] = "logical"
		a.conf["synchronized_standby_slots"] = "'b'"
		a.start()
		a.query("select pg_create_physical_replication_slot('b', true)")
		a.query("select pg_create_logical_replication_slot('cdc', 'test_decoding', false, false, true)")
		b := a.physical("b", "b", a.flushLSN())
		end := a.insert(1, 1)
		read := a.connect("").execAsync("select pg_logical_slot_peek_changes('cdc', null, null)")
		read.awaitEvent("WaitForStandbyConfirmation")
		l.consistently("the reader waits", func() bool { return !read.finished() })
		b.awaitReceived(end)
		b.release(read)
	})
}
