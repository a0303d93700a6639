package facts

import (
	"fmt"
	"syscall"
	"testing"
)

// divergedStandby promotes b at a point that c has already replayed past, and makes c its synchronous
// standby. With nextSegment, c's WAL extends into a later segment than the switch point.
func divergedStandby(l *lab, nextSegment bool) (b, c *instance) {
	a := l.primary("a")
	b = l.standby("b", a)
	c = l.standby("c", a)
	b.awaitReplay(a.insert(1, 1))
	b.detach()
	if nextSegment {
		a.query("select pg_switch_wal()")
	}
	c.awaitReplay(a.insert(1000, 1199))
	a.stop(syscall.SIGQUIT)
	b.setSyncNames("'ANY 1 (c)'")
	b.promote()
	c.follow(b)
	return b, c
}

// P1. A standby that replayed past the timeline switch reports its old position, and so acknowledges commits
// that it does not have. The primary keeps that position even after the standby stops, until its own WAL
// passes it. pgctl therefore compares histories before it attaches a standby.
func TestP1DivergedStandbyAcknowledges(t *testing.T) {
	testFact(t, "P1 a diverged standby acknowledges what it lacks", func(l *lab) {
		b, c := divergedStandby(l, false)
		old := c.replayed()
		b.commit(100).mustSucceed()
		equal(l, "rows at c", c.countRows(100), "0")
		equal(l, "timeline of c", fmt.Sprint(c.control().Timeline), "1")
		c.stop(syscall.SIGINT)
		client := b.connect("")
		x := 101
		for ; b.flushLSN() < old-1000; x++ { // margin for one insert and its commit
			client.execAsync(fmt.Sprintf("insert into t values (%d)", x)).mustSucceed()
		}
		if x < 105 {
			l.Errorf("commits were acknowledged only up to row %d", x)
		}
		for ; b.flushLSN() <= old; x++ {
			b.insert(x, x)
		}
		b.commit(x).mustBlock()
	})
}

// P1. Streaming starts at a segment boundary, so a diverged standby is rejected only if its WAL extends into
// a later segment.
func TestP1DivergedStandbyIsRefusedBySegment(t *testing.T) {
	testFact(t, "P1 … but not when its WAL runs into the next segment", func(l *lab) {
		b, c := divergedStandby(l, true)
		c.awaitLog("is not in this server's history")
		b.commit(100).mustBlock()
	})
}
