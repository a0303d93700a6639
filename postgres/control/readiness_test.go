package control_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// TryStart fails exactly if a start does, and leaves a running instance alone.
func TestTryStart(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) { checkTryStart(t, newCluster(t, version)) })
	}
}

func checkTryStart(t *testing.T, c *cluster) {
	a := c.node(1)
	c.startPrimary(a)
	a.must(os.MkdirAll(filepath.Join(a.Dir(), "start-check-0-OF-A-KILLED-DAEMON", "global"), 0o700))
	a.must(errors.Join(a.TryStart(c.ctx), a.TryPromotion(c.ctx), a.TryWALReceiver()))

	auto := filepath.Join(a.PGData(), "postgresql.auto.conf")
	setAuto := func(text string) func() error {
		return func() error { return os.WriteFile(auto, []byte(text), 0o600) }
	}
	setMode := func(path string, mode os.FileMode) func() error {
		return func() error { return os.Chmod(path, mode) }
	}
	for _, fault := range []struct {
		cause, mend func() error
		want        string
	}{
		{setMode(a.PGData(), 0o777), setMode(a.PGData(), 0o700), "mode 0777"},
		{setAuto("shared_preload_libraries = gone\n"), setAuto(""), `"gone"`},
		{setAuto("work_mem = much\n"), setAuto(""), "work_mem"},
		{setMode(a.TLS().Cert, 0), setMode(a.TLS().Cert, 0o644), "server.crt"},
	} {
		const startTime = "select extract(epoch from pg_postmaster_start_time())::int"
		started := a.queryInt(startTime)
		a.must(fault.cause())
		if err := a.TryStart(c.ctx); err == nil || !strings.Contains(err.Error(), fault.want) {
			t.Errorf("while it runs: %v, want %s", err, fault.want)
		}
		if a.queryInt(startTime) != started {
			t.Errorf("%s: PostgreSQL was restarted", fault.want)
		}

		_, err := a.Stop(c.ctx, time.Minute)
		a.must(err)
		if err := a.TryStart(c.ctx); err == nil || !strings.Contains(err.Error(), fault.want) {
			t.Errorf("while it is stopped: %v, want %s", err, fault.want)
		}
		if a.Start(c.ctx) == nil { // it may fail only after it has locked the directory
			a.until("the start fails", func(o control.Observation) bool { return o.State == control.Down })
		}

		a.must(fault.mend())
		a.must(a.TryStart(c.ctx))
		a.start()
	}

	if left, _ := filepath.Glob(filepath.Join(a.Dir(), "start-check-*")); left != nil {
		t.Errorf("files are left: %v", left)
	}
}

func TestTryReplacedData(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	a := c.node(1)
	c.startPrimary(a)
	_, err := a.Stop(c.ctx, time.Minute)
	a.must(err)
	a.must(os.Rename(a.Dir(), a.Dir()+model.ReplacedSuffix))
	if a.TryStart(c.ctx) == nil {
		t.Error("it could start without a data directory")
	}

	options := a.Options
	options.Replaced = true
	kept, err := control.NewHandle(options)
	a.must(err)
	a.must(errors.Join(kept.TryStart(c.ctx), kept.TryPromotion(c.ctx)))

	wal := filepath.Join(kept.PGData(), "pg_wal")
	a.must(os.Chmod(wal, 0o500))
	if err := kept.TryPromotion(c.ctx); err == nil || !strings.Contains(err.Error(), "pg_wal") {
		t.Errorf("with a read-only pg_wal: %v", err)
	}
	a.must(os.Chmod(wal, 0o700))

	kept.Version.Bin = c.dir
	if kept.TryPrograms(c.ctx) == nil || kept.TryStart(c.ctx) == nil || kept.TryPromotion(c.ctx) == nil {
		t.Error("it is ready without programs")
	}
}
