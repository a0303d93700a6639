package archive

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// After many promotions, the first command archives the history that Drain waits for.
func TestPushBacklogTakesTheNewestHistories(t *testing.T) {
	const newest = 2 + batchHistories + 1
	w := newFixture(t)
	for timeline := model.Timeline(2); timeline <= newest; timeline++ {
		w.write(wal.HistoryName(timeline), []byte("1\t0/3000000\tno recovery target specified\n"))
		w.write("archive_status/"+wal.HistoryName(timeline)+readySuffix, nil)
	}

	w.must(PushBacklog(w.archive, filepath.Join(w.data, "pg_wal", wal.HistoryName(2))))
	for timeline := model.Timeline(2); timeline <= newest; timeline++ {
		if _, err := HistoryOf(w.archive, timeline); (err == nil) != (timeline != 3) {
			t.Errorf("history of timeline %d: error %v", timeline, err)
		}
	}

	// PostgreSQL itself marks the file that it has asked for.
	want := []string{
		statusFile(w.data, wal.HistoryName(2)+readySuffix),
		statusFile(w.data, wal.HistoryName(3)+readySuffix),
	}
	got, err := filepath.Glob(statusFile(w.data, "*"+readySuffix))
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("waiting: %v, want %v; error %v", got, want, err)
	}
}
