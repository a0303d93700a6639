package facts

import (
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

// P12. A transaction with more than 64 subtransactions, such as an exception block in a loop, is open at a
// checkpoint. A standby that starts there becomes consistent, but accepts no connections until it receives
// WAL written after that transaction ended.
func TestP12SubxactOverflowBlocksHotStandby(t *testing.T) {
	testFact(t, "P12 after subtransaction overflow a standby needs more WAL to accept connections", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		batch := a.connect("")
		batch.sql("begin")
		batch.sql(`do $$ begin for i in 1..100 loop
			begin insert into t values (i); exception when others then null; end; end loop; end $$`)
		a.query("checkpoint")
		b.awaitReplay(a.insert(1000, 1000))
		b.query("checkpoint")
		b.stop(syscall.SIGINT)
		b.conf["primary_conninfo"] = "''"
		b.configure()
		b.launch()
		eventually.True(l.T, "b is consistent again", func() bool {
			return strings.Count(b.log(), "consistent recovery state reached") == 2
		})
		refuses := func() bool {
			_, err := b.dial("")
			return sqlState(err) == "57P03"
		}
		l.consistently("b rejects connections", refuses)
		batch.sql("commit")
		l.consistently("b rejects connections after the commit", refuses)
		b.conf["primary_conninfo"] = a.conninfo("b")
		b.configure()
		b.signal(syscall.SIGHUP)
		eventually.True(l.T, "b accepts connections", func() bool {
			a.query("checkpoint")
			return !refuses()
		})
	})
}
