package e2e

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/model"
)

func TestChainOfBackupsOn15(t *testing.T) {
	rareCase(t, "backup")

	testChainOfBackups(t, "15")
}

func TestChainOfBackupsOnNewest(t *testing.T) {
	rareCase(t, "backup")

	testChainOfBackups(t, installNewest(t))
}

// chainDDL is run in turn, one item before each backup.
var chainDDL = [][]string{
	{"create table extra as select n, string_agg from bulk where n % 5 = 0"},
	{"create index on extra using spgist (point(n, n))", "create index on extra using hash (n)"},
	{"delete from extra where n > 2000", "vacuum extra", "copy extra (n) from program 'seq 20000'"},
	{"vacuum full extra"},
	{"drop database if exists copied", "create database copied strategy file_copy"},
	{"vacuum freeze", "drop table if exists earlier", "alter table extra rename to earlier"},
}

// Each of 30 backups inherits from the one before, under writes, DDL, failovers and a rewind. The last has all rows.
func testChainOfBackups(t *testing.T, version string) {
	s := newBackupStory(t, "chain", version, "repository: "+archiveDir(t))
	s.fillTable(s.superuser(s.name), 20)
	execAt(t, s.superuser(s.name), "create index on bulk (n)")
	w := startWriter(t, s.name)

	sources := map[string]bool{}
	var last model.BaseBackup
	for n := range 30 {
		target := s.superuser(s.name)
		execAt(t, target, chainDDL[n%len(chainDDL)]...)
		execAt(t, target, fmt.Sprintf("update bulk set string_agg = md5(string_agg) where n %% 400 = %d", n))
		switch n {
		case 8, 20:
			_, host := primaryOf(t, s.name)
			killHost(t, host)
			waitForWrites(t, w)
			mustRun(t, "dev", "start", host)
		case 14:
			s.divergeStandby()
		}
		waitHealthy(t, s.name, 1)
		s.exec(s.superuser(s.name), "checkpoint")

		out := mustRun(t, "backup", "create", s.name)
		last = s.waitIdle(s.name, 2).Backups[1]
		sources[last.Instance] = true
		if last.FullReadReason != "" || last.Read >= last.Size {
			t.Errorf("backup %d has inherited nothing:\n%s", n, out)
		}
	}
	checkNoDataLoss(t, w)
	if len(sources) != 2 {
		t.Errorf("the backups are from %v", sources)
	}

	const digest = `select string_agg(relname || ' ' || query_to_xml(format(
			'select count(*), sum(hashtextextended(t::text, 0)) from %s t', oid::regclass), false, true, ''),
			'' order by relname)
		from pg_class where relkind = 'r' and relnamespace = 'public'::regnamespace`
	mustRun(t, "clone", s.name, "restored", "--backup", last.ID)
	if want, got := s.query(s.superuser(s.name), digest), s.query(s.superuser("restored"), digest); got != want {
		t.Errorf("the restored tables have %s, want %s", got, want)
	}
	execAt(t, s.superuser("restored"), "create extension pg_visibility")
	waitForResult(t, s.superuser("restored"), "select count(*) from pg_check_visible('bulk')", "0")
	mustRun(t, "backup", "verify", s.name)
	purgeCluster(t, "restored")
	purgeCluster(t, s.name)
}

// divergeStandby has the standby commit on its own, and waits until pg_rewind has undone that.
func (s *backupStory) divergeStandby() {
	waitHealthy(s.t, s.name, 1)
	stray := standbysOf(s.t, s.name)[0]
	sockets, port := socketOf(s.t, s.name, stray.Name)
	killDaemon(s.t, stray.Host)
	execAt(s.t, "host="+sockets+" port="+port+" user=pgctl dbname=app",
		"select pg_promote()", "set synchronous_commit = local", "delete from bulk where n % 50 = 0", "checkpoint")

	mustRun(s.t, "dev", "start", stray.Host)
	waitForEvent(s.t, s.name, stray.Name, "had WAL that the primary lacks")
	waitHealthy(s.t, s.name, 1)
	if instanceOf(s.t, s.name, stray.Name).Incarnation != stray.Incarnation {
		s.t.Errorf("%s was copied instead of rewound", stray.Name)
	}
}

// A backup misses a block, as it would through a bug. A drill notices that, and the next backup inherits nothing.
func TestMissedBlockIsNotInherited(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := &backupStory{t: t, name: "missed", version: "15", backup: "repository: " + repository}
	apply(t, s.manifest(s.name, 1))
	s.waitIdle(s.name, 1)
	target := s.superuser(s.name)
	s.fillTable(target, 1)
	s.exec(target, "vacuum freeze bulk")
	mustRun(t, "backup", "create", s.name)

	s.exec(target, "delete from bulk where n = 500")
	if err := emptyBlockList(s.archiveSegment(repository)); err != nil {
		t.Fatal(err)
	}

	mustRun(t, "backup", "create", s.name)
	wantOutput(t, mustFail(t, "", "backup", "verify", s.name), "bulk in database app) is older than on")
	eventually(t, "a backup reads everything", func() (bool, string) {
		now := s.backups()
		return now.Operations == nil && now.Backups[len(now.Backups)-1].FullReadReason != "", toJSON(now)
	})
	mustRun(t, "backup", "verify", s.name)
	purgeCluster(t, s.name)
}

// The backup of a standby would start before a gap that nobody has noticed yet.
func TestBackupRightAfterGap(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "gap", "15", "repository: "+repository)
	s.insertUpTo(dsn(t, s.name), 100)
	lost := s.archiveSegment(repository)
	s.insertUpTo(dsn(t, s.name), 200)
	s.archiveSegment(repository)
	if err := os.Remove(lost); err != nil {
		t.Fatal(err)
	}

	mustRun(t, "backup", "create", s.name)
	waitForEvent(t, s.name, "read all", "because the WAL archive has a gap")
	waitForResult(t, s.restore("copy", ""), countNumbers, "200 up to 200")
}

// archiveSegment completes the current segment, and returns its path in a repository.
func (s *backupStory) archiveSegment(repository string) string {
	segment := s.query(s.superuser(s.name), "pg_walfile_name(pg_switch_wal() - 1)")
	var stored []string
	eventually(s.t, segment+" is archived", func() (bool, string) {
		stored, _ = filepath.Glob(repository + "/*/*/0*/" + segment)
		return stored != nil, ""
	})
	return stored[0]
}

// emptyBlockList removes the relations from the summary in an archived segment, and leaves that valid.
func emptyBlockList(path string) error {
	stored, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	end := 8 + binary.LittleEndian.Uint32(stored[4:])
	text, err := zstd.DecodeTo(nil, stored[8:end])
	if err != nil {
		return err
	}

	var summary map[string]any
	if err := json.Unmarshal(text, &summary); err != nil {
		return err
	}
	delete(summary, "relations")

	frame := zstd.EncodeTo(nil, []byte(toJSON(summary)))
	size := binary.LittleEndian.AppendUint32(nil, uint32(len(frame)))
	return os.WriteFile(path, slices.Concat(stored[:4], size, frame, stored[end:]), 0)
}
