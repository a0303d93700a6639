package instance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/volume"
)

// useWALPool gives the fixture's next instance a WAL pool, and returns its directory.
func (b *fixture) useWALPool() string {
	dir := filepath.Join(b.deps.Disks.defaultRoot, "log-disk")
	b.must(os.Mkdir(dir, 0o755))
	b.deps.Disks.pools = map[string]volume.Pool{"log": {Path: dir}}
	b.task.Cluster.Spec.WALVolume = model.Volume{Pool: "log", Size: "1Gi"}
	return dir
}

func (b *fixture) expectWALLink(pg *control.Instance) {
	b.t.Helper()
	target, err := os.Readlink(filepath.Join(pg.PGData(), "pg_wal"))
	if segments, _ := filepath.Glob(filepath.Join(target, "0*")); target != pg.WALDir() || len(segments) == 0 {
		b.t.Fatalf("pg_wal links to %q, which has %d segments: %v", target, len(segments), err)
	}
}

// A copy keeps its WAL in the WAL pool. While that disk is missing, the instance has failed but is not lost.
func TestWALPool(t *testing.T) {
	b := newJobFixture(t)
	pool := b.useWALPool()
	s := b.open()
	t.Cleanup(func() { _ = s.pg.KillAll(context.WithoutCancel(b.ctx)) })
	b.must(os.MkdirAll(filepath.Join(s.pg.WALDir(), "of a data directory that was moved away"), 0o755))
	b.do(s, ha.Step{Action: ha.Clone, Epoch: 1})
	b.expectWALLink(s.pg)
	if kept, _ := filepath.Glob(s.pg.WALDir() + ".kept-*/of *"); len(kept) != 1 {
		t.Error("the base backup deleted the WAL of another data directory")
	}
	b.do(s, ha.Step{Action: ha.Start, Standby: true})
	b.must(awaitRunning(b.ctx, s.pg))
	if health := s.pg.HealthProbe(b.ctx); health.DiskFull {
		t.Errorf("health: %+v", health)
	}
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.PlannedStopTimeout})

	b.must(os.Rename(pool, pool+".unmounted"))
	if o := s.Observe(b.ctx); o.Failure == "" || o.DirectoryError != "" || o.Directory != ha.ReadyDirectory {
		t.Errorf("without the WAL disk: failure %q, directory %v, error %q", o.Failure, o.Directory, o.DirectoryError)
	}
	if _, err := Open(b.deps, b.self, b.task.Cluster); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("opening without the WAL disk: %v", err)
	}
	janitor := &Janitor{Deps: b.deps}
	local := s.state.snapshot().local
	if err := janitor.removeDir(b.ctx, s.pg.Dir(), local); err == nil {
		t.Error("a purge gave up on the WAL")
	}
	b.must(os.Rename(pool+".unmounted", pool))
	if o := s.Observe(b.ctx); o.Failure != "" || o.DirectoryError != "" {
		t.Errorf("with the WAL disk back: failure %q, error %q", o.Failure, o.DirectoryError)
	}

	b.must(janitor.removeDir(b.ctx, s.pg.Dir(), local))
	left, _ := filepath.Glob(filepath.Join(pool, "wal", "*"))
	if links, _ := filepath.Glob(b.deps.Disks.Link("*")); len(left)+len(links) > 0 {
		t.Errorf("a purge left %v and %v", left, links)
	}
}

// An instance waits for its volume, and writes nothing to the mount point.
func TestOpenWaitsForVolume(t *testing.T) {
	b := newFixture(t)
	dataDir := b.deps.Disks.defaultRoot
	b.deps.Disks.pools = map[string]volume.Pool{"default": {Type: volume.LVM, VolumeGroup: "vg"}}
	b.task.Cluster.Spec.VolumeSize = "1Gi"
	root := volume.Root(dataDir, b.self.Name)
	expectPending := func() {
		t.Helper()
		if _, err := Open(b.deps, b.self, b.task.Cluster); !errors.Is(err, node.ErrVolumePending) {
			t.Fatalf("Open = %v", err)
		}
	}
	expectPending()
	b.must(os.MkdirAll(root, 0o755))
	s := b.open()
	limit := diskSizes{wal: diskSize{volume: model.DataVolume}}.limits(s.cluster.get()).WAL
	if s.pg.Data != root || limit != 256<<20 {
		t.Errorf("the instance is in %s, with a max_wal_size of %d", s.pg.Data, limit)
	}

	b.must(os.Remove(root))
	b.deps.Disks.pools = nil
	expectPending()
	b.task.Step = ha.Step{Action: ha.Initialize}
	err := s.Do(b.ctx, b.task)
	if written, _ := os.ReadDir(filepath.Dir(root)); err == nil || len(written) > 0 {
		t.Errorf("initdb on an unmounted volume wrote %v: %v", written, err)
	}
}
