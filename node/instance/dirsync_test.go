package instance

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestAFolderIsSyncedAsSoonAsItCanBe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		broken := filepath.Join(dir, "no folder")
		if err := os.WriteFile(broken, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		patient, ended := beginSync(log, dir, broken), beginSync(log, broken)
		defer patient.end()
		time.Sleep(time.Minute)
		if ended.end(); patient.done.Load() || ended.done.Load() {
			t.Fatal("it counts as synced")
		}
		if err := os.Remove(broken); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Minute); !patient.done.Load() {
			t.Error("it was not tried again")
		}
	})
}

func TestAServerIsSeenWhileItsFolderCannotBeSynced(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	b.eventually("its folder is never synced", func() bool { return !s.Observe(b.ctx).Unsynced })
	s.inherited.end()
	s.inherited = beginSync(slog.New(slog.DiscardHandler), os.DevNull)
	if seen := s.Observe(b.ctx); !seen.Unsynced || !seen.Primary {
		t.Errorf("%+v", seen)
	}
}
