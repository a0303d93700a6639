package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// spoilLargestPack damages the largest pack that a backup has stored.
func (s *backupStory) spoilLargestPack(repository string, b model.BaseBackup, shape damageShape) {
	s.t.Helper()
	var largest string
	var size int64
	packs, _ := filepath.Glob(filepath.Join(repository, s.name, "*", "packs-"+b.ID, "*"))
	for _, pack := range packs {
		if info, err := os.Stat(pack); err == nil && info.Size() > size {
			largest, size = pack, info.Size()
		}
	}
	if err := shape.inflict(directoryFiles("/"), largest, nil); err != nil {
		s.t.Fatal(err)
	}
}

// fillFrozenTable creates bulk with 3000 rows whose pages stay as they are.
func (s *backupStory) fillFrozenTable() {
	s.fillTable(dsn(s.t, s.name), 3)
	s.exec(dsn(s.t, s.name), "create index if not exists bulk_n on bulk (n)")
	s.exec(dsn(s.t, s.name), "vacuum freeze bulk")
	s.exec(s.superuser(s.name), "checkpoint")
}

func TestBackupBuildsOnNoCutPack(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "cut")
	s.fillFrozenTable()
	s.spoilLargestPack(repository, s.backUp(), truncated)
	s.backUp()
	before := s.commitUpTo(10).Format(time.RFC3339Nano)
	s.exec(dsn(t, s.name), "drop table if exists bulk")

	mustRun(t, "restore", s.name, "--to-time", before, "--confirm", s.name)
	waitForResult(t, dsn(t, s.name), "select sum(length(string_agg)) / 960 from bulk", "3000")
}

// Only the standby that was backed up is certain to have the same bytes.
func TestBadBlockIsRepairedFromAnInstance(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "mended", 2)
	waitHealthy(t, s.name, 1)
	s.backUp()
	s.fillFrozenTable()
	s.commitUpTo(10)
	waitForResult(t, instanceDSN(t, s.name, standbysOf(t, s.name)[0].Host), countNumbers, "10 up to 10")
	b := s.backUp()
	s.spoilLargestPack(repository, b, flipped)

	mustRun(t, "system", "setting", "set", "read_back.interval", "15s")
	waitForEvent(t, s.name, "repaired 1 damaged")
	waitForOutput(t, []string{"backup", "list", s.name}, "0 unproven, 1 repaired, 0 bad; all files were read back")
	dir := archiveDir(t)
	mustRun(t, "backup", "extract", repository, s.name, dir+"/data", "--backup", b.ID)
	waitForResult(t, startExtracted(t, dir, "data"), "select sum(length(string_agg)) / 960 from bulk", "3000")
}

func TestLostBlockCostsOnlyItsTable(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "decayed")
	s.fillFrozenTable()
	b := s.backUp()
	apply(t, s.manifest(s.name, 1)) // keeps a second backup
	before := s.commitUpTo(10).Format(time.RFC3339Nano)
	s.exec(dsn(t, s.name), "drop table if exists bulk, numbers")
	s.spoilLargestPack(repository, b, flipped)
	mustRun(t, "system", "setting", "set", "read_back.interval", "15s")
	waitForOutput(t, []string{"backup", "list", s.name}, "bad: packs-"+b.ID)
	s.waitIdle(s.name, 2)
	mustRun(t, "system", "setting", "set", "read_back.interval", "off")
	apply(t, s.manifest(s.name, 2))

	undo := []string{"undo", s.name, "--to-time", before, "--database", "app"}
	clone := []string{"clone", s.name, "rest", "--to-time", before}
	mustRun(t, append(undo, "--table", "public.numbers")...)
	waitForResult(t, dsn(t, s.name), countNumbers, "10 up to 10")
	wantOutput(t, mustFail(t, "", append(undo, "--table", "public.bulk")...), "--salvage")
	wantOutput(t, mustFail(t, "", clone...), "--salvage")

	const (
		loss = "table public.bulk in database app has lost"
		rest = "select count(*) between 2960 and 2999 and count(*) = (select count(*) from bulk where n > 0) " +
			"from bulk where string_agg <> ''"
	)
	dir := archiveDir(t)
	extract := []string{"backup", "extract", repository, s.name, dir + "/data", "--to-time", before}
	wantOutput(t, mustFail(t, "", extract...), "--salvage")
	wantOutput(t, mustRun(t, append(extract, "--salvage")...), loss)
	waitForResult(t, startExtracted(t, dir, "data"), countNumbers, "10 up to 10")

	wantOutput(t, mustRun(t, append(clone, "--salvage")...), loss)
	waitForResult(t, dsn(t, "rest"), rest, "true")

	waitHealthy(t, s.name, 1)
	wantOutput(t, mustRun(t, "restore", s.name, "--to-time", before, "--confirm", s.name, "--salvage"), loss)
	waitForResult(t, dsn(t, s.name), rest, "true")
	waitHealthy(t, s.name, 1)
	waitForResult(t, instanceDSN(t, s.name, standbysOf(t, s.name)[0].Host), rest, "true")
}

// A restore in place that misses a block stops nothing, and the backups that follow leave it something to salvage.
func TestFailedRestoreKeepsItsBackupForSalvage(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newSingleStory(t, "spared")
	mustRun(t, "system", "setting", "set", "read_back.interval", "off")
	s.fillFrozenTable()
	b := s.backUp()
	apply(t, s.manifest(s.name, 1)) // keeps a second backup, in case a check finds the pack first
	before := s.commitUpTo(10).Format(time.RFC3339Nano)
	s.exec(dsn(t, s.name), "drop table if exists bulk")
	s.spoilLargestPack(repository, b, flipped)

	started := s.query(dsn(t, s.name), "pg_postmaster_start_time()")
	restore := []string{"restore", s.name, "--to-time", before, "--confirm", s.name}
	wantOutput(t, mustFail(t, "", restore...), "--salvage", "nothing was changed")
	s.checkUntouched(started)

	s.backUp()
	s.backUp()
	waitForOutput(t, []string{"backup", "list", s.name}, "--salvage may need it")
	undo := []string{"undo", s.name, "--to-time", before, "--database", "app"}
	wantOutput(t, mustFail(t, "", undo...), "--salvage")
	wantOutput(t, mustRun(t, append(undo, "--salvage")...), "table public.bulk in database app has lost")
	waitForResult(t, s.superuser(s.name)+" dbname=app_restored", "select count(*) > 2900 from bulk", "true")
}

// Nothing but the reading back looks at the backups of a purged cluster.
func TestEarlierSeriesIsReadBack(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "former", 1)
	s.fillFrozenTable()
	b := s.backUp()
	s.backUp("--full")
	purgeCluster(t, s.name)
	s.awaitPurge()
	s.spoilLargestPack(repository, b, flipped)

	mustRun(t, "system", "setting", "set", "read_back.interval", "10s")
	waitForOutput(t, []string{"backup", "list", s.name}, "1 repaired, 0 bad")
	if e := s.backups().Earlier[0]; len(e.Usable()) != 3 || len(e.Gaps) > 0 {
		t.Errorf("after the repair: %s", toJSON(e))
	}
}
