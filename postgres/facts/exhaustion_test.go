package facts

import (
	"strconv"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// P13. Without transaction IDs, a primary still writes and flushes WAL, and can be repaired.
func TestP13WALNeedsNoTransactionID(t *testing.T) {
	testFact(t, "P13 messages, checkpoints and VACUUM need no transaction ID", func(l *lab) {
		a := l.newInstance("a")
		a.conf["wal_level"] = "logical"
		a.start()
		a.queryFresh("select pg_create_logical_replication_slot('old', 'pgoutput')")
		a.stop(syscall.SIGINT)
		pgtest.SkipXIDs(l.T, l.bin, a.data)
		a.start()
		a.awaitResult(pgtest.FrozenToSlotSQL, "t")

		_, err := a.tryQuery(pgtest.UseUpXIDsSQL)
		equal(l, "out of IDs", control.IsOutOfXIDs(err), true)
		age, err := strconv.ParseInt(a.query("select age(datfrozenxid) from pg_database"), 10, 64)
		l.must(err)
		equal(l, "IDs left", model.IDsLeft(age), 0)
		equal(l, "IDs left before the last", model.IDsLeft(age-1), 1)

		end := a.position("select pg_logical_emit_message(false, 'pgctl', '')")
		eventually.True(l.T, "the message is flushed", func() bool { return a.flushLSN() >= end })
		a.query("checkpoint")

		a.query("select pg_drop_replication_slot('old')")
		eventually.True(l.T, "writes resume", func() bool {
			a.query("vacuum")
			_, err := a.tryQuery("insert into t values (1)")
			return err == nil
		})
	})
}

// P13. Two checkpoints after a reload prove that the checkpointer has loaded synchronous_standby_names, even if the
// signal and the first request reach it together.
func TestP13CheckpointsProveReload(t *testing.T) {
	testFact(t, "P13 two checkpoints prove that the checkpointer has reloaded", func(l *lab) {
		a := l.primary("a")
		checkpointer := a.child("checkpointer")
		a.freeze(checkpointer)
		change := func(names string) {
			a.set("synchronous_standby_names", names)
			first := a.connect("").execAsync("checkpoint")
			first.awaitEvent("CheckpointStart")
			a.thaw(checkpointer)
			first.mustSucceed()
			a.query("checkpoint")
			a.freeze(checkpointer) // it gets no later chance
		}

		change(blockCommits)
		a.commit(1).mustBlock()
		change("''")
		a.commit(2).mustSucceed()
	})
}

// P14. A WAL sender runs SQL when max_connections is used up, and is in all respects a new session.
func TestP14WALSenderStandsInForSession(t *testing.T) {
	testFact(t, "P14 a WAL sender runs SQL at max_connections", func(l *lab) {
		a := l.primary("a")
		a.query("create role app connection limit 0")
		a.setSyncNames(blockCommits)
		eventually.True(l.T, "superusers have all connections", func() bool {
			_, err := a.dial("")
			return sqlState(err) == "53300"
		})

		c := a.connect("replication=database")
		equal(l, "setting", c.sql("select current_setting('synchronous_standby_names')"), `ANY 1 ("pgctl-nobody")`)
		c.sql("checkpoint")
		c.execAsync("insert into t values (1)").mustBlock()

		equal(l, "role", a.connect("replication=database options='-c role=app'").sql("select current_user"), "app")
	})
}
