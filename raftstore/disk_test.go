package raftstore

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

// A follower that installed a snapshot has an empty log, but must still know the term of the snapshot's last
// entry (hashicorp/raft#697). If it loses acknowledged entries anyway, it must stop rather than accept a gap.
func TestLogContinuesAfterSnapshot(t *testing.T) {
	var failed error
	d, _, err := openDisk(t.TempDir(), func(err error) { failed = err }, 0)
	must(t, err)
	defer d.Close()
	snapshots := &snapshotStore{raft.NewInmemSnapshotStore(), d}
	_, transport := raft.NewInmemTransport("")
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 50, 3, raft.Configuration{}, 1, transport)
	must(t, err)
	var l raft.Log
	if err := d.GetLog(50, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("GetLog before the snapshot is complete: %v", err)
	}
	must(t, sink.Close())
	if err := d.GetLog(50, &l); err != nil || l.Index != 50 || l.Term != 3 {
		t.Errorf("the snapshot's last entry is %+v, %v", l, err)
	}
	if err := d.GetLog(49, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("GetLog of an earlier entry: %v", err)
	}
	must(t, d.StoreLogs([]*raft.Log{{Index: 51, Term: 3, Data: []byte("a")}}))
	must(t, d.DeleteRange(51, 51))
	if err := d.StoreLogs([]*raft.Log{{Index: 53, Term: 3}}); err == nil || failed == nil {
		t.Error("the server accepted a gap in its log")
	}
}

// diskWithEntries returns a store in dir that holds entries 1 to n.
func diskWithEntries(t *testing.T, dir string, n uint64) *disk {
	t.Helper()
	d, _, err := openDisk(dir, func(error) {}, 0)
	must(t, err)
	t.Cleanup(func() { _ = d.Close() })
	var logs []*raft.Log
	for i := range n {
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 100)})
	}
	must(t, d.StoreLogs(logs))
	return d
}

func wantFirstIndex(t *testing.T, d *disk, want uint64) {
	t.Helper()
	if got, err := d.FirstIndex(); err != nil || got != want {
		t.Errorf("FirstIndex() = %d, %v; want %d", got, err, want)
	}
}

func TestCompactionKeepsLastSnapshotEntry(t *testing.T) {
	d := diskWithEntries(t, t.TempDir(), 500)
	d.lastSnapshot.Store(&position{400, 1})
	must(t, d.DeleteRange(1, 400))
	wantFirstIndex(t, d, 400)
}

// A crash between installing a snapshot and clearing the log leaves stale entries behind.
func TestAppendAfterSnapshotDropsStaleEntries(t *testing.T) {
	d := diskWithEntries(t, t.TempDir(), 500)
	d.lastSnapshot.Store(&position{900, 2})
	must(t, d.StoreLog(&raft.Log{Index: 901, Term: 2}))
	wantFirstIndex(t, d, 901)
}

func TestNoWriteAfterFailure(t *testing.T) {
	for _, index := range []uint64{10, 12} { // an overlap and a gap
		d := diskWithEntries(t, t.TempDir(), 10)
		wantError(t, d.StoreLog(&raft.Log{Index: index, Term: 1}), model.CodeUnavailable, "")
		wantError(t, d.StoreLog(&raft.Log{Index: 11, Term: 1}), model.CodeUnavailable, "")
		wantError(t, d.SetUint64([]byte("CurrentTerm"), 2), model.CodeUnavailable, "")
	}
}

// A daemon killed between write and sync leaves dirty pages, whose entries the next daemon will acknowledge.
func TestOpenSyncsLog(t *testing.T) {
	dir := t.TempDir()
	must(t, diskWithEntries(t, dir, 10).Close())
	file, err := os.OpenFile(filepath.Join(dir, databaseFile), os.O_RDWR, 0)
	must(t, err)
	defer file.Close()
	content, err := io.ReadAll(file)
	must(t, err)
	_, err = file.WriteAt(content, 0)
	must(t, err)
	dirty := func() bool {
		var pages unix.Cachestat_t
		return unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &pages, 0) == nil && pages.Dirty > 0
	}
	if !dirty() {
		t.Skip("this kernel or file system does not report dirty pages")
	}
	diskWithEntries(t, dir, 0)
	if dirty() {
		t.Error("the log has dirty pages after it was opened")
	}
}

func TestUnknownDirectoryFormatIsRefusedUnmodified(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{versionFile: "pgctl raftstore 99\n", databaseFile: "term and vote", "lock": "4711"}
	for name, content := range files {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	_, err := Open(Config{Dir: dir, Name: "a", Listen: "127.0.0.1:0"})
	wantError(t, err, model.CodeRefused, "")
	for _, want := range []string{dir, "unknown format"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error %q does not mention %q", err, want)
		}
	}
	entries, err := os.ReadDir(dir)
	must(t, err)
	got := map[string]string{}
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		must(t, err)
		got[entry.Name()] = string(content)
	}
	if !maps.Equal(got, files) {
		t.Errorf("directory contains %q, want %q", got, files)
	}
}
