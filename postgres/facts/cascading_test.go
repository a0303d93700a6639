package facts

import (
	"testing"
	"time"
)

// P8. A cascading standby cannot acknowledge commits, but starts to as soon as its upstream is promoted, over
// the same connection and without any check by pgctl. Members of a sync rule therefore stream directly from
// the primary.
func TestP8CascadingSenderAcknowledgesAfterPromotion(t *testing.T) {
	testFact(t, "P8 a cascading standby acknowledges once its upstream is promoted", func(l *lab) {
		a := l.primary("a")
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.conf["primary_conninfo"] = a.conninfo("b")
		b.conf["synchronous_standby_names"] = "'ANY 1 (c)'"
		b.start()
		c := l.standby("c", b)
		c.awaitReplay(a.insert(1, 1))
		const senderSQL = "select pid || ':' || sync_priority from pg_stat_replication where application_name = 'c'"
		pid := b.query("select pid from pg_stat_replication where application_name = 'c'")
		receiver := c.child("walreceiver")
		equal(l, "pid and priority before", b.query(senderSQL), pid+":0")
		b.promote()
		w := b.commit(2)
		begin := time.Now()
		w.mustSucceed()
		l.measured("the COMMIT returned after %s", time.Since(begin).Round(time.Millisecond))
		equal(l, "pid and priority after", b.query(senderSQL), pid+":1")
		equal(l, "pid of the receiver", c.find("walreceiver"), receiver)
	})
}
