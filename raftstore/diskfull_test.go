package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// On a full disk a server can still vote, append entries and restart, because it writes into reserved space.
func TestVoteOnFullDisk(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"); err != nil {
		t.Skipf("cannot mount: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	open := func() *disk {
		d, _, err := openDisk(filepath.Join(dir, "raft"), func(err error) { t.Errorf("write failed: %v", err) }, 0)
		must(t, err)
		return d
	}
	d := open()
	term := uint64(1)
	vote := func() {
		term++
		must(t, d.SetUint64([]byte("CurrentTerm"), term))
		must(t, d.SetUint64([]byte("LastVoteTerm"), term))
		must(t, d.Set([]byte("LastVoteCand"), []byte("one")))
		must(t, d.StoreLog(&raft.Log{Index: term, Term: term, Data: make([]byte, 1000)}))
	}
	vote()
	if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 24<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	for range 3 {
		for range 100 {
			vote()
		}
		must(t, d.Close())
		d = open()
		if kept, err := d.GetUint64([]byte("LastVoteTerm")); err != nil || kept != term {
			t.Fatalf("voted in term %d, but read back %d (%v)", term, kept, err)
		}
	}
	must(t, d.Close())
}
