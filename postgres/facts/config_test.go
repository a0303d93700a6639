package facts

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

// postgresql.auto.conf overrides postgresql.conf. An unrelated reload can activate an earlier ALTER SYSTEM
// and turn synchronous replication off.
func TestAlterSystemOverridesConfigFile(t *testing.T) {
	testFact(t, "ALTER SYSTEM overrides postgresql.conf at the next reload", func(l *lab) {
		a := blockedPrimary(l)
		a.commit(1).mustBlock()
		a.query("alter system set synchronous_standby_names = ''")
		a.commit(2).mustBlock()
		a.set("work_mem", "'5MB'")
		equal(l, "SHOW", a.queryFresh("show synchronous_standby_names"), "")
		a.awaitResult("select count(*) from pg_stat_activity where wait_event = 'SyncRep'", "0")
		a.commit(3).mustSucceed()
	})
}

// Since PostgreSQL 17, ALTER SYSTEM can be disabled, but postgresql.auto.conf is still read.
func TestAllowAlterSystem(t *testing.T) {
	testFact(t, "allow_alter_system=off refuses ALTER SYSTEM, but postgresql.auto.conf still counts", func(l *lab) {
		if l.major < 17 {
			l.unsupported("no allow_alter_system before 17")
		}
		a := l.newInstance("a")
		a.conf["allow_alter_system"] = "off"
		a.conf["work_mem"] = "'5MB'"
		a.start()
		_, err := a.tryQuery("alter system set work_mem = '6MB'")
		equal(l, "SQLSTATE", sqlState(err), "0A000")
		a.write("postgresql.auto.conf", "work_mem = '7MB'\n")
		a.reload()
		equal(l, "SHOW", a.queryFresh("show work_mem"), "7MB")
	})
}

// The primary_conninfo written by pg_basebackup -R overrides the one in postgresql.conf.
func TestAutoConfConninfoOverridesConfigFile(t *testing.T) {
	testFact(t, "primary_conninfo in postgresql.auto.conf overrides postgresql.conf", func(l *lab) {
		a := l.primary("a")
		other := l.primary("other")
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.write("postgresql.auto.conf", "primary_conninfo = "+a.conninfo("b")+"\n")
		b.conf["primary_conninfo"] = other.conninfo("b")
		b.start()
		a.awaitStreaming(b)
		equal(l, "senders on the configured upstream", other.query("select count(*) from pg_stat_replication"), "0")
	})
}

// A syntax error in any configuration file makes a reload ignore all changes.
func TestSyntaxErrorAppliesNothing(t *testing.T) {
	testFact(t, "a syntax error in an included file makes a reload apply nothing", func(l *lab) {
		a := l.newInstance("a")
		a.write("users.conf", "")
		a.conf["include"] = "'users.conf'"
		a.conf["work_mem"] = "'5MB'"
		a.start()
		a.write("users.conf", "what is this\n")
		a.conf["work_mem"] = "'6MB'"
		a.conf["synchronous_standby_names"] = blockCommits
		a.configure()
		a.signal(syscall.SIGHUP)
		a.awaitLog("contains errors; no changes were applied")
		equal(l, "work_mem", a.queryFresh("show work_mem"), "5MB")
		a.commit(1).mustSucceed()
		a.write("users.conf", "")
		a.reload()
		equal(l, "work_mem, repaired", a.queryFresh("show work_mem"), "6MB")
	})
}

// A standby whose slot was invalidated never resumes streaming.
func TestLostSlot(t *testing.T) {
	testFact(t, "an invalidated slot fails permanently with 'has already been removed'", func(l *lab) {
		a := l.newInstance("a")
		a.conf["wal_keep_size"] = "0"
		a.conf["max_slot_wal_keep_size"] = "'1MB'"
		a.conf["min_wal_size"] = "'2MB'"
		a.conf["max_wal_size"] = "'2MB'"
		a.start()
		a.query("select pg_create_physical_replication_slot('b', true)")
		b := l.newInstance("b")
		b.write("standby.signal", "")
		b.conf["primary_conninfo"] = a.conninfo("b")
		b.conf["primary_slot_name"] = "'b'"
		b.start()
		a.awaitStreaming(b)
		b.stop(syscall.SIGINT)
		for x := 0; a.query("select wal_status from pg_replication_slots") != "lost"; x++ {
			if x > 20 {
				l.Fatal("the slot was not invalidated")
			}
			a.insert(x, x)
			a.query("select pg_switch_wal()")
			a.query("checkpoint")
		}
		b.start()
		if l.major >= 18 {
			l.differs(`the error is 'can no longer access replication slot'`)
			b.awaitLog(`can no longer access replication slot "b"`)
			b.awaitLog(`This replication slot has been invalidated due to "wal_removed".`)
		} else {
			b.awaitLog("has already been removed")
		}
		l.consistently("b streams nothing", func() bool {
			return a.query("select count(*) from pg_stat_replication where state = 'streaming'") == "0"
		})
	})
}

// A standby pauses replay when the primary raises max_connections above its own. Resuming replay shuts it
// down.
func TestResumeWithTooFewConnections(t *testing.T) {
	testFact(t, "pg_wal_replay_resume() on a standby with too small max_connections shuts it down", func(l *lab) {
		a := l.primary("a")
		b := l.standby("b", a)
		a.stop(syscall.SIGINT)
		a.conf["max_connections"] = "30"
		a.start()
		b.awaitLog("hot standby is not possible because of insufficient parameter settings")
		b.awaitResult("select pg_get_wal_replay_pause_state()", "paused")
		equal(l, "reads", b.countRows(1), "0")
		_, _ = b.tryQuery("select pg_wal_replay_resume()") // may exit before responding
		b.awaitExit()
	})
}

// P7. pg_rewind replaces configuration files with the source's, deletes files that the source lacks, and
// creates no standby.signal. pgctl therefore rewrites all of them.
func TestP7RewindReplacesConfigFiles(t *testing.T) {
	testFact(t, "P7 pg_rewind replaces configuration, deletes extra files, writes no standby.signal", func(l *lab) {
		rewind := l.tool("pg_rewind")
		a := l.primary("a")
		b := l.standby("b", a)
		b.awaitReplay(a.insert(1, 1))
		b.detach()
		a.insert(2, 2) // diverges
		a.stop(syscall.SIGINT)
		b.write("ours.conf", "# b's\n")
		b.promote()
		b.insert(3, 3)
		b.query("checkpoint")
		a.write("ours.conf", "# a's\n")
		a.write("pgctl.marker", "a's incarnation")
		a.write("ours.d/one.conf", "")
		out := l.run(rewind, "-D", a.data, "--source-server",
			fmt.Sprintf("host=%s user=postgres dbname=postgres", b.socket()))
		if !strings.Contains(out, "Done!") {
			l.Error(out)
		}
		equal(l, "marker exists", a.has("pgctl.marker"), false)
		equal(l, "extra directory exists", a.has("ours.d"), false)
		equal(l, "standby.signal exists", a.has("standby.signal"), false)
		equal(l, "a's file", a.read("ours.conf"), "# b's\n")
		if !strings.Contains(a.read("postgresql.conf"), b.socket()) {
			l.Error("postgresql.conf is still a's own")
		}
		a.write("standby.signal", "")
		a.conf["primary_conninfo"] = b.conninfo("a")
		a.start() // writes a's settings again
		a.awaitReplay(b.flushLSN())
		equal(l, "a's diverged row", a.countRows(2), "0")
	})
}

// PostgreSQL's tools cope with skipped timelines (see P3), but only some copy the placeholders.
func TestToolsAcrossTimelineGap(t *testing.T) {
	testFact(t, "pg_rewind, pg_basebackup and pg_receivewal work across a gap of timelines", func(l *lab) {
		rewind := l.tool("pg_rewind")
		backup := l.tool("pg_basebackup")
		receive := l.tool("pg_receivewal")
		b := primaryWithGap(l)
		b.query("checkpoint")
		source := "host=" + b.socket() + " user=postgres"
		for method, placeholders := range map[string]bool{"stream": false, "fetch": true} {
			s := l.newInstance(method)
			l.run("/bin/rm", "-rf", s.data)
			l.run(backup, "-D", s.data, "-d", source, "-X", method, "-c", "fast")
			equal(l, "-X "+method+" brings the real history", s.has(history(5)), true)
			equal(l, "-X "+method+" brings placeholders", s.has(history(3)), placeholders)
		}
		into := tempDir(t)
		l.runInBackground(receive, "-D", into, "-d", source, "--no-loop", "--synchronous")
		b.insert(3, 3) // something to receive
		eventually.True(l.T, "pg_receivewal streams", func() bool { return len(glob(l, into, "00000005*.partial")) > 0 })
		equal(l, "placeholders of pg_receivewal", len(glob(l, into, "0000000[234].history")), 0)
		a := l.instances[0]
		a.start()
		a.insert(9, 9)
		a.stop(syscall.SIGINT)
		l.run(rewind, "-D", a.data, "--source-server", source+" dbname=postgres")
		equal(l, "pg_rewind brings placeholders", a.has(history(3)), true)
		a.write("standby.signal", "")
		a.conf["primary_conninfo"] = b.conninfo("a")
		a.start()
		a.awaitReplay(b.flushLSN())
	})
}
