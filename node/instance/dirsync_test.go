package instance

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
)

func TestDirSyncRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		log := slog.New(slog.DiscardHandler)
		broken := filepath.Join(dir, "not a directory")
		if err := os.WriteFile(broken, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		retrying := startDirSync(log, dir, broken)
		ended := startDirSync(log, broken)
		defer retrying.stop()
		time.Sleep(time.Minute)
		if ended.stop(); retrying.done.Load() || ended.done.Load() {
			t.Fatal("failed sync reported as done")
		}
		if err := os.Remove(broken); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Minute); !retrying.done.Load() {
			t.Error("sync was not retried")
		}
	})
}

func TestObserveWhileDirSyncFails(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	eventually.True(b.t, "the directory is synced", func() bool { return !s.Observe(b.ctx).Unsynced })
	s.observer.dirSync.stop()
	s.observer.dirSync = startDirSync(slog.New(slog.DiscardHandler), os.DevNull)
	if seen := s.Observe(b.ctx); !seen.Unsynced || !seen.Primary {
		t.Errorf("%+v", seen)
	}
}
