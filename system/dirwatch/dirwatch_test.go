package dirwatch

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestEveryWaiterLearnsOfEachChange(t *testing.T) {
	var w Watcher
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- w.Run(ctx) }()

	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	for errors.Is(w.Once(dir, Written, nil), errNotRunning) {
		time.Sleep(time.Millisecond)
	}

	expect := func(change Change, cause func() error) {
		t.Helper()
		first := make(chan struct{}, 1)
		second := make(chan struct{}, 1)
		if err := errors.Join(w.Once(dir, change, first), w.Once(dir, change, second), cause()); err != nil {
			t.Fatal(err)
		}
		<-first
		<-second
	}
	expect(CreatedOrRemoved, func() error { return os.WriteFile(file, nil, 0o600) })
	expect(Written, func() error { return os.WriteFile(file, []byte("text"), 0o600) })
	expect(CreatedOrRemoved, func() error { return os.Remove(file) })
	expect(Written, func() error { return os.Remove(dir) })

	if err := w.Once(dir, Written, nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing directory: %v", err)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
