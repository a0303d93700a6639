package facts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// archive is a WAL archive directory.
type archive struct {
	*lab
	dir string
}

func (l *lab) archive() *archive {
	l.Helper()
	w := &archive{lab: l, dir: filepath.Join(l.dir, "archive")}
	l.must(os.Mkdir(w.dir, 0o755))
	pgtest.Chown(l.T, w.dir)
	return w
}

// enable configures s to archive here.
func (w *archive) enable(s *instance) {
	s.conf["archive_mode"] = "on"
	s.conf["archive_command"] = "'cp %p " + w.dir + "/%f'"
}

func (w *archive) put(name, text string) {
	w.Helper()
	w.must(os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o644))
}

// has reports whether a file was archived.
func (w *archive) has(name string) bool {
	_, err := os.Stat(filepath.Join(w.dir, name))
	return err == nil
}

// restoreRequests returns the file names that the restore_command of s was called with.
func (w *archive) restoreRequests(s *instance) string {
	text, _ := os.ReadFile(s.data + ".asked")
	return string(text)
}

// recover launches an instance that recovers from the archive to the latest timeline.
func (w *archive) recover(name string) *instance {
	w.Helper()
	s := w.newInstance(name)
	s.write("recovery.signal", "")
	s.must(os.WriteFile(s.data+".asked", nil, 0o644))
	pgtest.Chown(s.T, s.data+".asked")
	s.conf["restore_command"] = fmt.Sprintf("'echo %%f >> %s.asked; cp %s/%%f %%p 2>/dev/null'", s.data, w.dir)
	s.launch()
	return s
}

// archiveWithGap returns an archive with timelines 1 and 4, and the primary of timeline 4.
func archiveWithGap(l *lab) (w *archive, b *instance) {
	w = l.archive()
	a := l.newInstance("a")
	w.enable(a)
	a.start()
	b = l.newInstance("b")
	w.enable(b)
	b.write("standby.signal", "")
	b.conf["primary_conninfo"] = a.conninfo("b")
	b.start()
	a.awaitStreaming(b)
	b.awaitReplay(a.insert(1, 1))
	a.stop(syscall.SIGINT) // archives the current segment
	b.write(history(2), "")
	b.write(history(3), "")
	b.promote()
	b.insert(2, 2)
	full := b.query("select pg_walfile_name(pg_switch_wal() - 1)")
	eventually.True(l.T, "the archive has "+full, func() bool { return w.has(full) && w.has("00000004.history") })
	return w, b
}

// PostgreSQL does not archive placeholder history files. Without them, recovery to 'latest' silently stops
// before the gap and loses the later rows, so the archive must supply them. Recovery requests each history
// file two or three times.
func TestArchiveWithGapLosesRows(t *testing.T) {
	testFact(t, "recovery to 'latest' silently stops at a gap in the archived history files", func(l *lab) {
		w, b := archiveWithGap(l)
		equal(l, "the placeholder was archived", w.has("00000002.history"), false)
		r := w.recover("r")
		r.awaitResult("select pg_is_in_recovery()", "f")
		equal(l, "timeline", timeline(r), "2")
		equal(l, "the row before the gap", r.countRows(1), "1")
		equal(l, "the row beyond", r.countRows(2), "0")
		for _, name := range []string{"00000002.history", "00000003.history"} {
			b.write("pg_wal/archive_status/"+name+".ready", "")
		}
		b.insert(3, 3) // without a record there is no switch, and the archiver sleeps for a minute
		b.query("select pg_switch_wal()")
		eventually.True(l.T, "placeholders are archived", func() bool {
			return w.has("00000002.history") && w.has("00000003.history")
		})
		r = w.recover("q")
		r.awaitResult("select pg_is_in_recovery()", "f")
		equal(l, "timeline", timeline(r), "5")
		equal(l, "the row beyond", r.countRows(2), "1")
		asked := w.restoreRequests(r)
		for n := 2; n <= 5; n++ { // 5 is the first missing timeline
			if times := strings.Count(asked, filepath.Base(history(n))); times < 2 || times > 3 {
				l.Errorf("history of timeline %d was requested %d times", n, times)
			}
		}
	})
}

// Recovery fails if the archive has placeholders but no real history file above them.
func TestArchiveWithPlaceholdersOnly(t *testing.T) {
	testFact(t, "recovery fails if the highest archived history file is a placeholder", func(l *lab) {
		w := l.archive()
		a := l.newInstance("a")
		w.enable(a)
		a.start()
		a.insert(1, 1)
		a.stop(syscall.SIGINT)
		w.put("00000002.history", "")
		w.put("00000003.history", "")
		r := w.recover("r")
		r.awaitExit()
		r.awaitLog(`restored log file "00000003.history" from archive`)
		r.awaitLog("could not locate a valid checkpoint record")
	})
}

// A standby marks received segments as archived even if archiving fails on the primary. After a promotion
// this leaves a gap in the archive.
func TestStandbyMarksReceivedSegmentsDone(t *testing.T) {
	testFact(t, "a promoted standby does not archive the segments it received", func(l *lab) {
		w := l.archive()
		a := l.newInstance("a")
		a.conf["archive_mode"] = "on"
		a.conf["archive_command"] = "'false'"
		a.start()
		b := l.newInstance("b")
		w.enable(b)
		b.write("standby.signal", "")
		b.conf["primary_conninfo"] = a.conninfo("b")
		b.start()
		a.awaitStreaming(b)
		a.insert(1, 1)
		full := a.query("select pg_walfile_name(pg_switch_wal() - 1)")
		b.awaitReplay(a.insert(2, 2))
		eventually.True(l.T, "b marks it done", func() bool { return b.has("pg_wal/archive_status/" + full + ".done") })
		equal(l, "ready on a", a.has("pg_wal/archive_status/"+full+".ready"), true)
		a.stop(syscall.SIGQUIT)
		b.promote()
		b.insert(3, 3)
		fresh := b.query("select pg_walfile_name(pg_switch_wal() - 1)")
		eventually.True(l.T, "b archives", func() bool { return w.has(fresh) && w.has("00000002.history") })
		l.consistently("the segment is not archived", func() bool { return !w.has(full) })
	})
}
