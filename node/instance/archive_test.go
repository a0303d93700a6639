package instance

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/archive"
)

// TestArchiveTrouble: a leader says when its log is not archived, and when that fills its disk.
func TestArchiveTrouble(t *testing.T) {
	const mb = 1 << 20
	a := archiving{}
	for _, c := range []struct {
		at       time.Duration
		backlog  archive.Backlog
		said     string
		soonFull bool
		has      []string // nothing: all is well
	}{
		{time.Second, archive.Backlog{From: 1, Files: 900, Bytes: 900 * mb, Free: mb}, "", false, nil}, // a daemon that just started
		{2 * time.Second, archive.Backlog{From: 2, Free: 900 * mb}, "", false, nil},
		{4 * time.Second, archive.Backlog{From: 2, Files: 1, Bytes: 16 * mb, Free: 900 * mb}, "no such folder", false, nil},
		{9 * time.Second, archive.Backlog{From: 2, Files: 2, Bytes: 32 * mb, Free: 900 * mb}, "no such folder", false, []string{"for 7s", "2 files (32 MiB)", "no such folder"}},
		{9 * time.Second, archive.Backlog{From: 2, Files: 2, Bytes: 32 * mb, Free: 900 * mb}, "", false, nil},
		{102 * time.Second, archive.Backlog{From: 2, Files: 2, Bytes: 20 * mb, Free: 900 * mb}, "", false, []string{"for 1m40s", "log may say why", "full in 1h15m"}},
		{102 * time.Second, archive.Backlog{From: 3, Files: 9, Bytes: 100 * mb, Free: 900 * mb}, "", true, []string{"more slowly than it is written", "full in 15m"}},
		{103 * time.Second, archive.Backlog{From: 9, Free: 900 * mb}, "", false, nil},
	} {
		a.look(c.at, c.backlog, c.said)
		if a.soonFull != c.soonFull || (a.trouble == "") != (c.has == nil) {
			t.Errorf("after %s: %q, soon full: %v", c.at, a.trouble, a.soonFull)
		}
		for _, words := range c.has {
			if !strings.Contains(a.trouble, words) {
				t.Errorf("after %s: %q does not say %q", c.at, a.trouble, words)
			}
		}
	}
}

// TestAHoleInTheArchiveIsTold: whoever is promoted without log that its leader had not archived either says so.
func TestAHoleInTheArchiveIsTold(t *testing.T) {
	b := newBench(t)
	former := api.Live{Instance: "shop-1", Incarnation: "bbbbbbbb"}
	told := 0
	b.around.LiveStatus = func(string) []api.Live { return []api.Live{former} }
	b.around.RecordEvent = func(e model.Event) {
		if e.Kind == "archive.hole" {
			told++
		}
	}
	b.task.Cluster.Spec.Archive.Dir = "/mnt/archive"
	s := b.started(true)
	oldest, _ := s.pg.KeptLog()
	b.task.View.Server.Timeline, b.task.View.Server.Replayed, b.task.View.Leadership.Rule.Primary = 1, oldest+1, former.Incarnation
	for until, holes := range map[model.LSN]int{0: 0, oldest: 0, oldest - 1: 1} {
		former.Archived, told = until, 0
		s.archiveAgain(b.task)
		for range 2 {
			s.tendArchive()
		}
		if told != holes {
			t.Errorf("archived up to %s, and here is log from %s on: told %d times", until, oldest, told)
		}
	}
}
