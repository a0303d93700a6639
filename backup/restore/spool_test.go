package restore

import (
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

const (
	spooledSize     = 1 << 20
	spooledSegments = 40
)

// countingStore counts the calls of Get, by the names of the files.
type countingStore struct {
	*repository.Repository

	mu   sync.Mutex
	gets map[string]int
}

func (s *countingStore) Get(key string) (io.ReadCloser, error) {
	s.mu.Lock()
	s.gets[path.Base(key)]++
	s.mu.Unlock()
	return s.Repository.Get(key)
}

// spoolStory verifies and replays spooledSegments, each of which has its name as the content.
type spoolStory struct {
	*testing.T
	route
	store *countingStore
	spool *spool
	dir   string
}

func newSpoolStory(t *testing.T) *spoolStory {
	s := &spoolStory{T: t, store: &countingStore{gets: map[string]int{}}, dir: t.TempDir()}
	key := must(age.GenerateX25519Identity()).String()
	s.store.Repository = must(repository.Open(repository.Access{URL: t.TempDir(), Identities: key}, "shop/1"))
	s.from.Repository = s.store.Repository
	s.spool = newSpool(filepath.Join(s.dir, "spool"))
	t.Cleanup(func() { check(t, s.spool.close()) })
	history := model.TimelineHistory{{Timeline: 1, End: archive.OpenEnded}}
	s.wal = archive.WAL{Store: s.store, History: history, SegmentSize: spooledSize}
	s.stop.End = (1 + spooledSegments) * spooledSize
	for n := range spooledSegments {
		check(t, s.store.Put(archive.Key(s.name(n)), strings.NewReader(s.name(n))))
	}
	return s
}

func (s *spoolStory) name(n int) string { return s.wal.Segment(model.LSN(1+n) * spooledSize) }

func (s *spoolStory) verify(room int64) {
	get := s.spool.reader(s.route, spooledSize, s.stop.End, room)
	for n := range spooledSegments {
		f := must(get(archive.Key(s.name(n))))
		if got := string(must(io.ReadAll(f))); got != s.name(n) {
			s.Errorf("the verification has read %q for %s", got, s.name(n))
		}
		check(s.T, f.Close())
	}
}

// replay returns the segments for which restore_command has fallen back.
func (s *spoolStory) replay(room int64) (missed []string) {
	feeder := startFeeder(s.spool, s.route, spooledSize, room)
	for n := range spooledSegments {
		command := s.spool.restoreCommand(s.dir, "echo missed >%p")
		shell := exec.Command("sh", "-c", strings.NewReplacer("%f", s.name(n), "%p", "restored").Replace(command))
		shell.Dir = s.dir
		check(s.T, shell.Run())

		if got := string(must(os.ReadFile(s.dir + "/restored"))); got == "missed\n" {
			missed = append(missed, s.name(n))
		} else if got != s.name(n) {
			s.Errorf("the replay has got %q for %s", got, s.name(n))
		}
		check(s.T, os.Remove(s.dir+"/restored"))
		feeder.restored(s.name(n))

		if plain, _ := filepath.Glob(s.spool.dir + "/*[0-9A-F]"); int64(len(plain)-1)*spooledSize > room {
			s.Fatalf("the spool has %d segments, and room for %d", len(plain), room/spooledSize)
		}
	}
	return missed
}

func (s *spoolStory) fetchedTwice() (count int) {
	for name, gets := range s.store.gets {
		if gets > 2 || name > s.name(spooledSegments-1) {
			s.Errorf("%s was fetched %d times", name, gets)
		}
		count += gets - 1
	}
	return count
}

func TestSpoolFetchesAgainOnlyWhatHasNoRoom(t *testing.T) {
	for _, kept := range []int{0, 10, spooledSegments} {
		s := newSpoolStory(t)
		first := must(s.store.Repository.Get(archive.Key(s.name(0)))).(*repository.Segment)
		s.verify(int64(kept * len(first.Compressed)))

		if missed := s.replay(4 * spooledSize); missed != nil {
			t.Errorf("with room for %d segments, pgctl was started for %q", kept, missed)
		}
		if twice := s.fetchedTwice(); twice != spooledSegments-kept {
			t.Errorf("with room for %d segments, %d were fetched twice", kept, twice)
		}
	}
}

func TestSpoolLeavesTheRestToRestoreCommand(t *testing.T) {
	s := newSpoolStory(t)
	s.verify(spooledSize)

	s.stop.Edits.Patches = map[string][]archive.Patch{s.name(3): {{}}}
	check(t, s.store.Delete(archive.Key(s.name(20))))
	for _, n := range []int{20, 21} { // the repository still has the second
		check(t, os.WriteFile(filepath.Join(s.spool.dir, s.name(n)+keptSuffix), []byte("damaged"), 0o600))
	}
	s.stop.End -= spooledSize

	want := strings.Join([]string{s.name(3), s.name(20), s.name(spooledSegments - 1)}, " ")
	if got := strings.Join(s.replay(4*spooledSize), " "); got != want {
		t.Errorf("fell back for %s; want the edited segment, the lost one and that beyond the end: %s", got, want)
	}
}

func TestSpoolWithoutRoom(t *testing.T) {
	s := newSpoolStory(t)
	s.verify(0)
	if missed := s.replay(0); len(missed) != spooledSegments {
		t.Errorf("fell back for %d segments", len(missed))
	}
}

func TestReplayBuffers(t *testing.T) {
	for _, c := range []struct{ ofCluster, memoryLeft, want int64 }{
		{ofCluster: 4 << 30, memoryLeft: 64 << 30, want: 4 << 30},
		{ofCluster: 4 << 30, memoryLeft: 2 << 30, want: 512 << 20},
		{ofCluster: 0, memoryLeft: 64 << 30, want: 128 << 20},
	} {
		if got := replayBuffers(c.ofCluster, c.memoryLeft); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
