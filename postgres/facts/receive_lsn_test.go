package facts

import (
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

// segmentStart returns the start of the WAL segment that contains lsn.
func segmentStart(lsn model.LSN) model.LSN { return lsn >> 20 << 20 }

// P6. After a restart, pg_last_wal_receive_lsn() is NULL. Once the standby tries to connect, even in vain, it
// is the start of a segment, before the true end of WAL. Until the standby has streamed, only the replay
// position is reliable.
func TestP6ReceivedPositionAfterRestart(t *testing.T) {
	testFact(t, "P6 the received position is NULL after a restart, then the start of a segment", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := l.standby("b", a)
		end := a.insert(1, 100)
		b.awaitReplay(end)
		equal(l, "before", b.received(), end)
		b.stop(syscall.SIGINT)
		b.conf["primary_conninfo"] = "''"
		b.start()
		b.awaitReplay(end)
		const received = "select coalesce(pg_last_wal_receive_lsn()::text, 'NULL')"
		equal(l, "without an upstream", b.query(received), "NULL")
		b.set("primary_conninfo", "'host=/nowhere'")
		b.awaitResult("select pg_last_wal_receive_lsn() = '"+segmentStart(end).String()+"'", "t")
	})
}

// P6. The position stays NULL for as long as replay is delayed.
func TestP6ReceivedPositionOfDelayedStandby(t *testing.T) {
	testFact(t, "P6 … and stays NULL under recovery_min_apply_delay", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := l.standby("b", a)
		b.set("recovery_min_apply_delay", "'1h'")
		end := a.insert(1, 1)
		eventually.True(b.T, "b has the row's WAL", func() bool { return b.received() == end })
		b.stop(syscall.SIGINT)
		b.start()
		unknown := func() bool { return b.received() == 0 && b.replayed() < end && b.find("walreceiver") == 0 }
		if !unknown() {
			l.Errorf("received %s, replayed %s of %s", b.received(), b.replayed(), end)
		}
		l.consistently("nothing is received", unknown)
	})
}
