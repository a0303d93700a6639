package facts

import (
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

// In a fast shutdown, WAL senders deliver the shutdown checkpoint before the postmaster exits. A standby with
// that record has all WAL, so after a switchover the old primary can follow it without a rewind.
func TestShutdownDeliversItsCheckpoint(t *testing.T) {
	testFact(t, "a fast shutdown delivers its checkpoint to standbys", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		c := l.standby("c", a)
		a.insert(1, 10000)
		begin := time.Now()
		a.stop(syscall.SIGINT)
		stopped := time.Now()
		for _, s := range []*instance{b, c} {
			if s.received() <= a.control().Checkpoint {
				l.Errorf("%s has %s, a's checkpoint is at %s", s.name, s.received(), a.control().Checkpoint)
			}
		}
		b.write("promote", "")
		b.signal(syscall.SIGUSR1)
		eventually.True(l.T, "b accepts writes", func() bool {
			_, err := b.tryQuery("insert into t values (0)")
			return err == nil
		})
		written := time.Now()
		equal(l, "rows", b.query("select count(*) from t"), "10001")
		c.follow(b)
		c.awaitReplay(b.flushLSN())
		a.write("standby.signal", "")
		a.conf["primary_conninfo"] = b.conninfo("a")
		a.start()
		a.awaitReplay(b.flushLSN())
		l.measured("stopped in %s, from the promotion to the first write %s",
			stopped.Sub(begin).Round(time.Millisecond), written.Sub(stopped).Round(time.Millisecond))
	})
}
