package facts

import (
	"strings"
	"syscall"
	"testing"
)

// P12. A transaction with more than 64 subtransactions is open at a checkpoint: an exception block in a loop is enough. A
// standby that starts there and gets no more log is consistent, and takes no sessions for ever. It does when log comes
// that was written after that transaction's end.
func TestP12SubxactOverflowBlocksHotStandby(t *testing.T) {
	testFact(t, "P12 a standby that starts within a long transaction takes no sessions before more log comes", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		batch := a.connect("")
		batch.sql("begin")
		batch.sql(`do $$ begin for i in 1..100 loop begin insert into t values (i); exception when others then null; end; end loop; end $$`)
		a.query("checkpoint")
		b.awaitReplay(a.insert(1000, 1000))
		b.query("checkpoint")
		b.stop(syscall.SIGINT)
		b.conf["primary_conninfo"] = "''"
		b.configure()
		b.launch()
		l.eventually("b is consistent again", func() bool { return strings.Count(b.log(), "consistent recovery state reached") == 2 })
		refuses := func() bool {
			_, err := b.dial("")
			return sqlState(err) == "57P03"
		}
		l.consistently("b takes no sessions", refuses)
		batch.sql("commit")
		l.consistently("b takes no sessions, although the transaction has ended", refuses)
		b.conf["primary_conninfo"] = a.conninfo("b")
		b.configure()
		b.signal(syscall.SIGHUP)
		l.eventually("b takes sessions", func() bool {
			a.query("checkpoint")
			return !refuses()
		})
	})
}
