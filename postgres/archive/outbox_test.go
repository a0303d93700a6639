package archive

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

// outboxWith marks segments of a timeline as ready, and links all waiting files into a new outbox.
func (w *fixture) outboxWith(timeline int, numbers ...int) Outbox {
	o := Outbox{Dir: w.TempDir(), WAL: filepath.Join(w.data, "pg_wal")}
	for _, n := range numbers {
		w.write(name(timeline, n), segment(n, 1))
		w.write("archive_status/"+name(timeline, n)+readySuffix, nil)
	}
	w.write("archive_status/"+name(9, 9)+readySuffix, nil) // of a promotion outside pgctl
	names, err := Waiting(userfs.Own, o.WAL, model.Timeline(timeline))
	w.must(err)
	for _, file := range names {
		w.must(os.Link(filepath.Join(o.WAL, file), filepath.Join(o.Dir, file)))
	}
	return o
}

func (w *fixture) wantDrained(o Outbox, dir string, want ...string) {
	w.Helper()
	w.must(Drain(w.archive, o))
	archived, _ := w.archive.List(dir)
	left, _ := os.ReadDir(o.Dir)
	waiting, _ := Waiting(userfs.Own, o.WAL, 8)
	if !slices.Equal(archived, want) || len(left) > 0 || len(waiting) > 0 {
		w.Errorf("archived %v, want %v; left %v; waiting %v", archived, want, left, waiting)
	}
}

func TestDrainOfFormerPrimaryEndsAtTheFork(t *testing.T) {
	w := newFixture(t)
	o := w.outboxWith(1, 1, 2, 3, 4)
	o.Timeline = 2
	if err := Drain(w.archive, o); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("without the history of the new timeline: %v", err)
	}
	w.must(w.push("00000002.history", []byte("1\t0/300100\tpromoted\n")))
	w.wantDrained(o, "00000001", name(1, 1), name(1, 2))
}

func TestDrainOfPrimarySuppliesItsHistory(t *testing.T) {
	w := newFixture(t)
	w.write("00000002.history", []byte("1\t0/300100\tpromoted\n"))
	o := w.outboxWith(2, 3, 4)
	o.Timeline = 2
	o.Primary = true
	w.wantDrained(o, "00000002", "00000002.history", name(2, 3), name(2, 4))
}

func TestDrainKeepsWhatItCannotArchive(t *testing.T) {
	w := newFixture(t)
	o := w.outboxWith(1, 1, 2)
	o.Timeline = 1
	o.Primary = true
	if err := Drain(Dir(filepath.Join(t.TempDir(), "unmounted", "shop", "7512")), o); err == nil {
		t.Error("archived to a missing directory")
	}
	if left, _ := o.Segments(userfs.Own); len(left) != 2 {
		t.Errorf("left %v", left)
	}
	w.write(name(1, 1), segment(7, 2)) // PostgreSQL has archived and recycled it
	w.wantDrained(o, "00000001", name(1, 2))
}
