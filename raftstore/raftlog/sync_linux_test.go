package raftlog

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A server was killed between writing entries and syncing them. The next one will acknowledge them.
func TestWhatIsFoundIsSynced(t *testing.T) {
	dir := t.TempDir()
	l := reopen(t, nil, dir)
	if err := l.StoreLogs(entries(1, 1, 10, 1)); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(l.segments[0].file.Name(), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	dirty := func() bool {
		var pages unix.Cachestat_t
		return unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &pages, 0) == nil && pages.Dirty > 0
	}
	head := make([]byte, frameHead)
	_, unread := file.ReadAt(head, 0)
	if _, err := file.WriteAt(head, 0); errors.Join(err, unread) != nil {
		t.Fatal(err, unread)
	}
	if !dirty() {
		t.Skip("this kernel or file system does not show what is not synced")
	}
	defer reopen(t, l, dir).Close()
	if dirty() {
		t.Error("a power loss would take them")
	}
}
