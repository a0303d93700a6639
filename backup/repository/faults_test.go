package repository

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// fill stores catalog, with one segment of timeline 1 per backup.
func fill(t *testing.T, r *Repository) {
	t.Helper()
	for _, b := range catalog {
		b.Timeline = 1
		check(t, r.write("00000001/"+wal.SegmentName(1, b.Start, segment), nil))
		check(t, r.write(backupPrefix+b.ID+"/manifest.yaml", nil))
		check(t, commitNext(r, Record{BaseBackup: b, SegmentSize: segment}))
	}
}

// checkComplete checks that the listed backups have their files and WAL, and returns their IDs.
func checkComplete(t *testing.T, r *Repository) (ids []string) {
	t.Helper()
	for _, b := range must(r.Records()) {
		for _, name := range []string{b.dir() + "/manifest.yaml", "00000001/" + wal.SegmentName(1, b.Start, segment)} {
			if _, err := read(r, name); err != nil {
				t.Errorf("backup %s is listed: %v", b.ID, err)
			}
		}
		ids = append(ids, b.ID)
	}
	return ids
}

// dying stops deleting after a number of files.
type dying struct {
	objects
	left int
}

func (d *dying) Delete(names ...string) error {
	for _, name := range names {
		d.left--
		if d.left < 0 {
			return errors.New("killed")
		}
		if err := d.objects.Delete(name); err != nil {
			return err
		}
	}
	return nil
}

func TestInterruptedExpiry(t *testing.T) {
	for files, interrupted := 0, true; interrupted && !t.Failed(); files++ {
		r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
		fill(t, r)
		mortal := &Repository{objects: &dying{r.objects, files}, path: r.path}
		interrupted = mortal.expire(model.Backup{Keep: 2}, day(5)) != nil
		if checkComplete(t, r); files > 100 {
			t.Error("the expiry never completes")
		}
		check(t, r.expire(model.Backup{Keep: 2}, day(5)))
		want := []string{"00000001", "backup-3", "backup-4", "catalog", "partial"}
		if dirs := must(r.List("")); !slices.Equal(dirs, want) || len(must(r.List("00000001"))) != 2 {
			t.Errorf("after an interruption at file %d, the next expiry leaves %v", files, dirs)
		}
	}
}

func TestRemove(t *testing.T) {
	r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
	fill(t, r)
	check(t, r.remove("3"))
	if len(must(r.List("00000001"))) != 4 {
		t.Error("WAL that earlier backups need was deleted")
	}
	check(t, r.remove("1"))
	if ids := checkComplete(t, r); !slices.Equal(ids, []string{"2", "4"}) || len(must(r.List("00000001"))) != 3 {
		t.Errorf("backups %v and WAL %v remain", ids, must(r.List("00000001")))
	}
}

func TestTwoInstallationsOnOnePrefix(t *testing.T) {
	access := Access{URL: t.TempDir()}
	ours := must(Open(access, "shop/1"))
	theirs := must(Open(access, "shop/2"))
	fill(t, ours)
	fill(t, theirs)
	check(t, ours.expire(model.Backup{Keep: 1}, day(5)))
	if ids := checkComplete(t, theirs); len(ids) != len(catalog) {
		t.Errorf("an expiry has left the other installation with %v", ids)
	}

	file := filepath.Join(t.TempDir(), "access")
	check(t, os.WriteFile(file, []byte(`{"url":"`+access.URL+`"}`), 0o600))
	path := "shop"
	_, err := OpenCluster(file, &path)
	if err == nil || !strings.Contains(model.Message(err), "several clusters named shop") {
		t.Errorf("a restore by name alone: %v", err)
	}

	// Copies of one machine even share the directory.
	history := filepath.Join(t.TempDir(), "00000002.history")
	check(t, os.WriteFile(history, []byte("1\t0/100\tours\n"), 0o600))
	check(t, archive.Push(ours, history))
	check(t, os.WriteFile(history, []byte("1\t0/200\ttheirs\n"), 0o600))
	if err := archive.Push(ours, history); model.CodeOf(err) != model.CodeRefused ||
		!strings.Contains(must(read(ours, "00000002/00000002.history")), "ours") {
		t.Errorf("archiving another file of the same name: %v", err)
	}
}
