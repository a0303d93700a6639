package facts

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

// P2. Two standbys promoted from the same history choose the same timeline ID. A standby of one can then
// stream from the other and acknowledge commits that it does not have, until replay fails permanently. pgctl
// therefore allocates timeline IDs in the Raft store.
func TestP2PromotionsChooseSameTimeline(t *testing.T) {
	testFact(t, "P2 two promotions choose the same timeline; a standby of one acknowledges the other", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := l.standby("b", a)
		c := l.standby("c", a)
		d := l.standby("d", a)
		end := a.insert(1, 1)
		for _, s := range []*instance{b, c, d} {
			s.awaitReplay(end)
			s.detach()
		}
		a.stop(syscall.SIGQUIT)
		b.promote()
		c.promote()
		equal(l, "b's timeline", timeline(b), "2")
		equal(l, "c's timeline", timeline(c), "2")
		d.follow(b)
		d.awaitReplay(b.insert(1001, 3000))
		d.detach()
		oldEnd := d.received()
		d.awaitReplay(oldEnd)
		d.follow(c)
		c.awaitStreaming(d)
		c.setSyncNames("'ANY 1 (d)'")
		c.commit(4000).mustSucceed()
		equal(l, "d has b's rows", d.countRows(1001), "1")
		equal(l, "d has the row that it acknowledged", d.countRows(4000), "0")
		for c.flushLSN() <= oldEnd+8192 { // record sizes differ from b's
			c.query("select pg_logical_emit_message(true, 'x', repeat('x', 3000))")
		}
		// d's end of WAL falls in the middle of one of c's records.
		garbage := regexp.MustCompile(
			`incorrect prev-link|invalid resource manager ID|invalid contrecord length|invalid record length .* got [1-9]`)
		eventually.True(l.T, "d finds an invalid record", func() bool { return garbage.MatchString(d.log()) })
		l.consistently("d is stuck", func() bool { return d.replayed() == oldEnd })
		equal(l, "d has c's row", d.countRows(4000), "0")
	})
}

// P2. If the record boundaries of both histories coincide, the standby detects nothing and ends up with some
// rows from each.
func TestP2DuplicateTimelinesMix(t *testing.T) {
	testFact(t, "P2 … and silently mixes both histories if record boundaries coincide", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := l.standby("b", a)
		c := l.standby("c", a)
		d := l.standby("d", a)
		end := a.insert(1, 1)
		for _, s := range []*instance{b, c, d} {
			s.awaitReplay(end)
			s.detach()
		}
		a.stop(syscall.SIGQUIT)
		for _, s := range []*instance{b, c} {
			s.freezeBgwriter().promote()
			s.query("checkpoint")
		}
		eventually.True(l.T, "both flush positions are equal", func() bool {
			if b.flushLSN() < c.flushLSN() {
				b.query("checkpoint")
			} else if c.flushLSN() < b.flushLSN() {
				c.query("checkpoint")
			}
			return b.flushLSN() == c.flushLSN()
		})
		for n := range 10 {
			b.insert(100+n, 100+n)
			c.insert(200+n, 200+n)
		}
		equal(l, "ends", b.flushLSN(), c.flushLSN())
		d.follow(b)
		d.awaitReplay(b.flushLSN())
		d.follow(c)
		c.insert(300, 300)
		d.awaitReplay(c.flushLSN())
		equal(l, "b's row", d.countRows(100), "1")
		equal(l, "c's row before", d.countRows(200), "0")
		equal(l, "c's row after", d.countRows(300), "1")
	})
}

// timeline returns a primary's current timeline ID.
func timeline(s *instance) string {
	return s.query("select ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int")
}

// P3. Promotion picks the first timeline ID without a history file, regardless of the files' contents. Empty
// placeholders therefore steer it to the allocated ID.
func TestP3PlaceholdersSelectTimeline(t *testing.T) {
	testFact(t, "P3 promotion picks the first timeline without a history file", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		b.awaitReplay(a.insert(1, 1))
		b.write(history(2), "")
		b.write(history(3), "# placeholder\n")
		b.write(history(4), "")
		b.promote()
		equal(l, "b's timeline", timeline(b), "5")
		c := l.standby("c", b)
		c.awaitReplay(b.insert(2, 2))
		for n := 6; n <= 8; n++ {
			c.write(history(n), "")
		}
		c.promote()
		equal(l, "c's timeline", timeline(c), "9")
		equal(l, "c's row", c.countRows(2), "1")
	})
}

// P3. A placeholder may contain only comments. A parent entry makes a standby switch to a nonexistent
// timeline.
func TestP3ParentLineMakesStandbysJump(t *testing.T) {
	testFact(t, "P3 a placeholder with a parent line makes a standby jump to it", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := l.standby("b", a)
		b.write(history(2), "# placeholder\n")
		disconnect := func() { a.query("select pg_terminate_backend(pid) from pg_stat_replication") }
		disconnect()
		b.awaitReplay(a.insert(1, 1)) // a comment is harmless
		b.write(history(2), fmt.Sprintf("1\t%s\tno reason\n", a.flushLSN()))
		disconnect()
		b.awaitLog("new target timeline is 2")
		b.awaitLog("highest timeline 1 of the primary is behind recovery timeline 2")
		end := a.insert(2, 2)
		l.consistently("b does not follow", func() bool { return b.replayed() < end })
	})
}

// primaryWithGap returns a primary promoted from timeline 1 to 5, with placeholders in between.
func primaryWithGap(l *lab) (b *instance) {
	a := l.primary("a")
	b = l.standby("b", a)
	b.awaitReplay(a.insert(1, 1))
	for n := 2; n <= 4; n++ {
		b.write(history(n), "")
	}
	a.stop(syscall.SIGQUIT)
	b.promote()
	b.insert(2, 2)
	return b
}

// A WAL receiver fetches every history file up to the primary's timeline, including placeholders, so only the
// promoted instance needs to create them.
func TestReceiversFetchEveryHistory(t *testing.T) {
	testFact(t, "receivers fetch all history files, including in a cascade", func(l *lab) {
		b := primaryWithGap(l)
		c := l.standby("c", b)
		d := l.standby("d", c)
		d.awaitReplay(b.flushLSN())
		equal(l, "d's row", d.countRows(2), "1")
		for _, s := range []*instance{c, d} {
			for _, n := range []int{2, 3, 4, 5} {
				equal(l, s.name+" has "+history(n), s.has(history(n)), true)
			}
		}
	})
}

// A history file missing on the primary blocks streaming until either side has it. A standby restarted with
// only some of the files hangs even after the file is restored.
func TestMissingHistoryStopsReceivers(t *testing.T) {
	testFact(t, "a history file missing on the primary blocks streaming", func(l *lab) {
		b := primaryWithGap(l)
		b.remove(history(3))
		var standbys []*instance
		for _, name := range []string{"c", "d", "e"} {
			s := l.newInstance(name)
			s.write("standby.signal", "")
			s.conf["primary_conninfo"] = b.conninfo(name)
			s.start()
			s.awaitLog(`could not open file "pg_wal/00000003.history"`)
			standbys = append(standbys, s)
		}
		c := standbys[0]
		d := standbys[1]
		e := standbys[2]
		l.consistently("no standby streams", func() bool {
			return b.query("select count(*) from pg_stat_replication where state = 'streaming'") == "0"
		})
		c.write(history(3), "")
		c.awaitReplay(b.flushLSN())
		equal(l, "d's row", d.countRows(2), "0")
		e.stop(syscall.SIGINT)
		b.write(history(3), "")
		d.awaitReplay(b.flushLSN())
		equal(l, "e has the first", e.has(history(2)), true)
		e.launch()
		b.awaitStreaming(e)
		l.consistently("e is starting up", func() bool { _, err := e.dial(""); return sqlState(err) == "57P03" })
		e.stop(syscall.SIGINT)
		for _, name := range glob(l, e.data, "pg_wal/*.history") {
			l.must(os.Remove(name))
		}
		e.start()
		e.awaitReplay(b.flushLSN())
	})
}

// A standby restarted with a history file above its timeline stays in "starting up" and replays nothing, yet
// streams and acknowledges. A running standby is unaffected. pgctl therefore removes such files before each
// start.
func TestHistoryAboveHangsRestartedStandby(t *testing.T) {
	testFact(t, "a standby restarted with a history above its timeline hangs, yet acknowledges", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		b.write(history(2), "")
		b.awaitReplay(a.insert(1, 1))
		b.stop(syscall.SIGINT)
		b.launch()
		a.awaitStreaming(b)
		a.setSyncNames("'ANY 1 (b)'")
		a.commit(2).mustSucceed()
		var err error
		l.consistently("b is starting up", func() bool { _, err = b.dial(""); return sqlState(err) == "57P03" })
		if !strings.Contains(err.Error(), "the database system is starting up") {
			l.Errorf("unexpected error from b: %v", err)
		}
		a.awaitResult("select coalesce(replay_lsn, '0/0') < flush_lsn from pg_stat_replication "+
			"where state = 'streaming'", "t")
		b.stop(syscall.SIGINT)
		b.remove(history(2))
		b.start()
		b.awaitReplay(a.flushLSN())
		equal(l, "b's row", b.countRows(2), "1")
	})
}

// A standby with a placeholder for a timeline that another instance really uses never fetches the real
// history file. It cannot follow until the placeholder is removed and it is restarted.
func TestPlaceholderHidesRealTimeline(t *testing.T) {
	testFact(t, "a placeholder for a real timeline keeps a standby from following it", func(l *lab) {
		a := l.primary("a").freezeBgwriter()
		b := l.standby("b", a)
		c := l.standby("c", a)
		end := a.insert(1, 1)
		b.awaitReplay(end)
		c.awaitReplay(end)
		c.write(history(2), "")
		a.stop(syscall.SIGQUIT)
		b.promote()
		c.follow(b)
		end = b.insert(2, 2)
		c.awaitLog("new timeline 2 is not a child of database system timeline 1")
		l.consistently("c does not follow", func() bool { return c.replayed() < end })
		c.remove(history(2))
		c.stop(syscall.SIGINT)
		c.start()
		c.awaitReplay(end)
		equal(l, "c's row", c.countRows(2), "1")
	})
}

// WAIT FOR LSN knows no timelines, so it is no proof that a commit is there. pgctl does not use it.
func TestWaitForLSNIgnoresTimelines(t *testing.T) {
	testFact(t, "WAIT FOR LSN succeeds for a commit that a failover has discarded", func(l *lab) {
		if l.major < 19 {
			l.unsupported("no WAIT FOR LSN before 19")
		}
		a := l.primary("a")
		b := l.standby("b", a)
		c := l.standby("c", a)
		c.detach()
		b.awaitReplay(a.insert(1, 1))
		b.detach()
		discarded := a.insert(2, 2)
		a.stop(syscall.SIGQUIT)
		b.promote()
		c.follow(b)
		b.insert(1001, 3000)
		equal(l, "the wait", c.query("wait for lsn '"+discarded.String()+"'"), "success")
		equal(l, "c has the row", c.countRows(2), "0")
	})
}
