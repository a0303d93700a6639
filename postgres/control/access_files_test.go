package control

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func TestConcurrentJobsWriteOneAccessFile(t *testing.T) {
	h := &Handle{uid: os.Getuid(), gid: os.Getgid()}
	file := filepath.Join(t.TempDir(), "repository")

	var jobs sync.WaitGroup
	for job := range byte(8) {
		jobs.Go(func() {
			for attempt := range byte(10) {
				if err := h.writeAccess(file, []byte{job, attempt}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	jobs.Wait()

	if text, err := os.ReadFile(file); err != nil || len(text) != 2 {
		t.Errorf("the file has %v (%v)", text, err)
	}
}
