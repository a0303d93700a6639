package datacopy

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		name = filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(content), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestList(t *testing.T) {
	dir := t.TempDir()
	location := t.TempDir()
	files := map[string]string{"PG_VERSION": "16\n"}
	for name := range strings.FieldsSeq(`base/1/10 base/1/10.1 base/1/11 base/1/11_vm base/1/11_init base/1/t3_12
		base/1/pg_internal.init.77 base/pgsql_tmp/x global/pg_control postmaster.pid pg_wal/0001 pg_replslot/a/state
		pg_tblspc/7/PG_16_1/1/13`) {
		files[name] = ""
	}
	writeFiles(t, dir, files)
	writeFiles(t, location, map[string]string{"PG_16_1/1/14": "", "PG_15_1/1/14": "", "pgctl-aaaaaaaa/PG_16_1/1/14": ""})
	if err := errors.Join(os.Symlink(location, dir+"/pg_tblspc/8"), os.Symlink("/etc", dir+"/link")); err != nil {
		t.Fatal(err)
	}
	all, err := List(dir)
	var got []string
	for _, e := range all {
		if !e.Dir || strings.HasPrefix(e.Path, "pg_w") || e.Location == location {
			got = append(got, e.Path)
		}
	}
	const want = "PG_VERSION base/1/10 base/1/10.1 base/1/11_init pg_tblspc/7/PG_16_1/1/13 pg_tblspc/8 " +
		"pg_tblspc/8/PG_16_1/1/14 pg_wal pg_wal/archive_status"
	if strings.Join(got, " ") != want || err != nil {
		t.Errorf("List = %v, %v", got, err)
	}
	if _, err := List(dir); os.RemoveAll(location) != nil || err != nil {
		t.Fatal(err)
	}
	if _, err := List(dir); err == nil {
		t.Error("a tablespace that is not mounted counts as empty")
	}
}

func TestBatchesCoverEverythingOnce(t *testing.T) {
	files := []Extent{{Path: "a", Dir: true}, {Path: "b"}, {Path: "c", Size: 20<<20 + 5}, {Path: "d", Size: 8 << 20}}
	next := map[string]int64{}
	for _, batch := range Batches(files) {
		for _, e := range batch {
			if e.Offset != next[e.Path] || TotalSize(batch) > minBatchSize {
				t.Errorf("%+v in %+v", e, batch)
			}
			next[e.Path] = e.End()
		}
	}
	for _, f := range files {
		if size, seen := next[f.Path]; !seen || size != f.Size {
			t.Errorf("the extents of %s end at %d", f.Path, size)
		}
	}
}

func TestFilesThatChangeWhileTheyAreRead(t *testing.T) {
	r := &Reader{Dir: t.TempDir(), Uncached: true}
	writeFiles(t, r.Dir, map[string]string{"grown": "123456", "shrunk": "1"})
	for name, want := range map[string]string{"grown": "123456", "shrunk": "1", "gone": ""} {
		var got []byte
		e, found, err := r.Read(t.Context(), Batches([]Extent{{Path: name, Size: 3}})[0][0], func(data []byte) error {
			got = append(got, data...)
			return nil
		})
		if err != nil || found != (want != "") || string(got) != want || (found && e.Size != int64(len(want))) {
			t.Errorf("%s: read %q as %+v, %v, %v", name, got, e, found, err)
		}
	}
}

// A page that is rewritten before the end was torn. One that stays as it was is damaged.
func TestVerifierTellsTornFromDamaged(t *testing.T) {
	bad := bytes.Repeat([]byte{1}, pgdata.PageSize)
	v := &Verifier{}
	v.Check("base/1/10.2", pgdata.PageSize, append(make([]byte, pgdata.PageSize), bad...))
	v.Check("base/1/9", 0, bad)
	for _, ignored := range []string{"base/1/10_fsm", "global/pg_filenode.map"} {
		v.Check(ignored, 0, bad)
	}
	v.lastAt -= tornTime
	damage, err := v.Confirm(t.Context(), func(path string, _ int64) ([]byte, error) {
		if path == "base/1/9" {
			return zeroPage[:], nil
		}
		return bad, nil
	})
	if damage != "invalid checksum in page 2 of base/1/10.2" || err != nil {
		t.Errorf("Confirm = %q, %v", damage, err)
	}
}

// The name of a tablespace's directory changes in a major upgrade.
func TestSeedOfAnotherVersion(t *testing.T) {
	const name = "pg_tblspc/7/PG_18_2/1/13"
	target := &Target{Dir: t.TempDir(), Seed: t.TempDir(), Link: func(Extent) string { return "" }}
	writeFiles(t, target.Seed, map[string]string{"pg_tblspc/7/PG_15_1/1/13": "rows"})
	writeFiles(t, target.Dir, map[string]string{"stray": "", "pg_tblspc/7": "a file in place of a directory"})
	files := []Extent{{Path: name, Size: 4}}
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		files = append([]Extent{{Path: dir, Dir: true}}, files...)
	}
	_, err := target.Prepare(files)
	hashes, hashErr := target.Hashes(t.Context(), files[len(files)-1])
	if _, stray := os.Stat(target.Dir + "/stray"); errors.Join(err, hashErr) != nil || stray == nil ||
		len(hashes) != 1 || hashes[0] != Sum([]byte("rows")) {
		t.Errorf("hashes: %x, %v, %v; stray file: %v", hashes, err, hashErr, stray)
	}
}

func FuzzRows(f *testing.F) {
	f.Add([]byte("PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff"))
	f.Add([]byte("\x00\x04\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x01" +
		"\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x01x"))
	c := &Transfer{Target: Target{Dir: f.TempDir(), ends: map[string]int64{}}, Source: &Session{Verifier: &Verifier{}}}
	f.Fuzz(func(t *testing.T, row []byte) {
		to := &fetcher{transfer: c, writer: c.NewWriter(), chunks: []Extent{{Path: "a", Size: 1}}}
		_, _ = to.Write(row)
		if err := to.writer.Close(); err != nil {
			t.Error(err)
		}
	})
}
