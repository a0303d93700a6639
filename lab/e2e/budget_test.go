package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/system/userfs"
)

// outageStory is a single instance on a small disk, whose repository is away.
type outageStory struct {
	*backupStory
	dir, repository string
	rows            int
}

func newOutageStory(t *testing.T, keepWriting bool) *outageStory {
	s := &outageStory{backupStory: &backupStory{t: t, name: "cramped"}, repository: archiveDir(t)}
	s.dir, _ = mountTmpfs(t, "dev-3", "data/instances", 350)
	mustRun(t, "dev", "start", "dev-3")
	waitForHosts(t)
	apply(t, manifest(s.name, 1, "patroni: {initdb: {wal-segsize: '16'}}", fmt.Sprintf(
		"pgctl: {placement: {dataCenters: [c]}, backup: {repository: %s, keepWriting: %v, maxDataLoss: 15s}}",
		s.repository, keepWriting)))
	s.waitIdle(s.name, 1)
	s.exec(dsn(t, s.name), `create table segments (n int);
		create function add_row() returns int language sql as 'insert into segments values (1) returning n'`)

	if err := os.Rename(s.repository, s.repository+".away"); err != nil {
		t.Fatal(err)
	}
	return s
}

// writeSegment commits a row, and spends a WAL segment on it.
func (s *outageStory) writeSegment() error {
	time.Sleep(200 * time.Millisecond) // nothing stops pg_switch_wal, which fills a disk faster than any transaction
	_, err := queryText(s.t, dsn(s.t, s.name), "add_row()")
	if err == nil {
		s.rows++
		switchSegment(s.t, s.name, s.name+"-0")
	}
	return err
}

func (s *outageStory) awaitWrite() {
	eventually(s.t, "a write succeeds", func() (bool, string) {
		err := s.writeSegment()
		return err == nil, fmt.Sprint(err)
	})
}

func (s *outageStory) endOutage() {
	if err := os.Rename(s.repository+".away", s.repository); err != nil {
		s.t.Fatal(err)
	}
}

// Writes are refused while reads go on. Then the worst happens: the reserve is lost and PostgreSQL crashes. The return
// of the repository still suffices.
func TestRepositoryOutageFillsDisk(t *testing.T) {
	rareCase(t, "backup")

	s := newOutageStory(t, false)
	eventually(t, "writes are refused", func() (bool, string) {
		text := fmt.Sprint(s.writeSegment())
		return strings.Contains(text, "read-only transaction"), text
	})
	s.awaitStatus("the status names the disk and the repository", func(status api.ClusterStatus) bool {
		return status.Health == api.LevelDown && status.Problems[0].Code == "primary-disk-full" &&
			strings.Contains(status.Problems[0].Hint, "repository")
	})
	const count = "select count(*) from segments"
	waitForResult(t, dsn(t, s.name), count, strconv.Itoa(s.rows))

	spendReserve(t, s.dir)
	if err := occupy(filepath.Join(s.dir, "filler"), 4<<20); err != nil {
		t.Fatal(err)
	}
	waitExhausted(t, s.name)
	killPostmaster(t, s.name, s.name+"-0")

	s.endOutage()
	s.awaitWrite()
	waitForResult(t, dsn(t, s.name), count, strconv.Itoa(s.rows))
	s.awaitRestorable(time.Now(), 1)
}

func TestKeepWritingThroughRepositoryOutage(t *testing.T) {
	rareCase(t, "backup")

	s := newOutageStory(t, true)
	s.awaitWrite()
	s.awaitProblem("archive-failing")
	for range 25 { // more than the disk holds
		s.awaitWrite()
	}
	waitForEvent(t, s.name, "gives up unarchived WAL")

	s.endOutage()
	waitForEvent(t, s.name, "the WAL archive has a gap")
	s.waitIdle(s.name, 2)
	s.awaitWrite()
	s.awaitRestorable(time.Now(), 2)
}

// occupy creates a file that takes all but left bytes of its file system at once.
func occupy(path string, left int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()

	for {
		space, err := userfs.Own.Space(filepath.Dir(path))
		if err != nil || space.Free <= left {
			return err
		}
		err = syscall.Fallocate(int(f.Fd()), 0, 0, space.Free-left)
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EINTR) { // others write too
			return err
		}
	}
}
