package repository

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

func idOfDay(n int) string { return day(n).Format(idLayout) }

// fillSeries stores a backup and a segment for each of the days 1 to 3, and a dump.
func fillSeries(t *testing.T, access Access, path string) *Repository {
	t.Helper()
	r := must(Open(access, path))
	for n := 1; n <= 3; n++ {
		b := model.BaseBackup{ID: idOfDay(n), Timeline: 1, Start: model.LSN(n) * segment}
		check(t, r.write("00000001/"+wal.SegmentName(1, b.Start, segment), nil))
		check(t, r.write(backupPrefix+b.ID+"/manifest.yaml", nil))
		check(t, commitNext(r, Record{BaseBackup: b, SegmentSize: segment}))
	}
	check(t, r.write(dumpPrefix+"1-logical/dump.sql.000000", nil))
	check(t, r.commitDump(dumpRecord{Dump: model.Dump{ID: "1-logical"}, Parts: 1}))
	return r
}

func testDeletion(t *testing.T, access Access) {
	r := fillSeries(t, access, "old/1")
	run := func(ended int, expiry model.Expiry) (Remaining, error) {
		return (&Deletion{Access: access, Path: "old/1", Expiry: expiry, Ended: day(ended)}).apply()
	}
	if _, err := run(2, model.Expiry{Through: idOfDay(2)}); !strings.Contains(fmt.Sprint(err), "another installation") ||
		len(must(r.Records())) != 3 {
		t.Errorf("deleting in a series with a backup from after its end: %v", err)
	}
	all := model.Expiry{Through: idOfDay(3)}
	renamed := Deletion{Access: access, Path: "old/1", Expiry: all, Ended: day(3), Later: []string{idOfDay(3)}}
	if !must(renamed.apply()).InUse || len(must(r.Records())) != 3 {
		t.Error("a series that is still in use under another address was deleted")
	}
	left := must(run(4, model.Expiry{Through: idOfDay(1)}))
	if len(left.Catalog) != 2 || len(left.Dumps) != 1 || len(must(r.List("00000001"))) != 2 ||
		len(must(r.List(backupPrefix+idOfDay(1)))) != 0 {
		t.Errorf("after the expiry of one backup: %+v", left)
	}
	check(t, r.write("notes/readme", nil))
	left = must(run(4, model.Expiry{Through: idOfDay(3)}))
	dirs := slices.DeleteFunc(must(r.List("")), func(dir string) bool { return len(must(r.List(dir))) == 0 })
	if len(left.Catalog) != 0 || !slices.Equal(dirs, []string{"dump-1-logical", "dumps", "notes"}) {
		t.Errorf("after the expiry of all base backups, the series has %v", dirs)
	}
	check(t, r.Delete("notes/readme"))
	left = must(run(4, model.Expiry{Dumps: []string{"1-logical"}}))
	if len(left.Dumps) != 0 {
		t.Errorf("after the expiry of the dump: %+v", left)
	}
}

func TestDeletionLeavesNoDirectory(t *testing.T) {
	access := Access{URL: t.TempDir()}
	fillSeries(t, access, "old/1")
	d := Deletion{
		Access: access, Path: "old/1", Ended: day(4), Expiry: model.Expiry{Through: idOfDay(3), Dumps: []string{"1-logical"}},
	}
	if must(d.apply()); len(must(os.ReadDir(access.URL))) != 0 {
		t.Errorf("the repository has %v", must(filepath.Glob(access.URL+"/*/*/*")))
	}
	if _, err := d.apply(); !strings.Contains(fmt.Sprint(err), "may not be mounted") {
		t.Errorf("an empty directory counts as a repository whose series is deleted: %v", err)
	}
	fillSeries(t, access, "other/1")
	must(d.apply())
}

func TestRecordsAreBoundToFormatAndPath(t *testing.T) {
	access := Access{URL: t.TempDir()}
	r := fillSeries(t, access, "shop/1")
	check(t, os.CopyFS(access.URL+"/shop/2", os.DirFS(access.URL+"/shop/1")))
	moved := must(Open(access, "shop/2"))
	_, err := moved.Records()
	_, dumpErr := moved.dumps()
	if strings.Count(fmt.Sprint(errors.Join(err, dumpErr)), `was written as "shop/1/`) != 2 {
		t.Errorf("the records of another series: %v, %v", err, dumpErr)
	}
	check(t, r.write(recordName(idOfDay(4)), []byte(`{"format": 3, "parts": "in another shape"}`)))
	_, err = (&Deletion{Access: access, Path: "shop/1", Ended: day(5), Expiry: model.Expiry{Through: "9"}}).apply()
	if !strings.Contains(fmt.Sprint(err), "not readable by this build") || len(must(r.List(catalogDir))) != 4 {
		t.Errorf("deleting a series with a record of a later format: %v", err)
	}
	check(t, r.expire(model.Backup{Keep: 1}, day(5)))
	if all := must(r.catalog()); len(all) != 2 || !strings.Contains(all[1].Unusable, "not readable by this build") ||
		len(must(r.List("00000001"))) != 3 {
		t.Errorf("an expiry beside a record of a later format has deleted WAL, or left %+v", all)
	}
}
