package instance

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// Disks locates instances in a host's storage roots: data_dir and the pools. An incarnation lives in
// ROOT/instances/INSTANCE/INCARNATION. For an instance in a pool, the symbolic link
// data_dir/elsewhere/INSTANCE points to its root, so that it is still found after the pools are reconfigured.
type Disks struct {
	defaultRoot string            // data_dir
	pools       map[string]string // root directory by pool name
}

// NewDisks returns the data directory and the storage pools of c.
func NewDisks(c config.Daemon) Disks { return Disks{c.DataDir, c.Pools} }

func (d Disks) link(instance string) string {
	return filepath.Join(d.defaultRoot, "elsewhere", instance)
}

// Ready returns the sorted names of the usable pools, and an error that describes the others.
func (d Disks) Ready() (names []string, err error) {
	for _, pool := range slices.Sorted(maps.Keys(d.pools)) {
		if problem := openPool(d.pools[pool]); problem != nil {
			err = errors.Join(err, problem.At("pools."+pool))
			continue
		}
		names = append(names, pool)
	}
	return names, err
}

// openPool creates a pool's directory, provided that its disk is mounted.
func openPool(dir string) *model.Error {
	if problem := host.CheckPool(dir); problem != nil {
		return problem
	}
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return model.Errorf(model.CodeRefused, "cannot create the pool directory: %v", err)
	}
	return nil
}

// rootFor returns the storage root of an instance. A new instance is placed in pool if this host has it.
func (d Disks) rootFor(instance, pool string) (string, error) {
	dir, err := os.Readlink(d.link(instance))
	if err == nil {
		if _, err = os.Stat(dir); err != nil {
			return "", model.Errorf(model.CodeUnavailable, "the data disk of %s is unavailable: %v", instance, err).
				WithHint("mount it; if it is permanently lost, remove %s", d.link(instance))
		}
		return dir, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	dir, has := d.pools[pool]
	if _, err := os.Lstat(filepath.Join(d.defaultRoot, "instances", instance)); err == nil || !has {
		return d.defaultRoot, nil
	}
	if problem := openPool(dir); problem != nil {
		return "", problem.At("pools." + pool)
	}
	if err := os.MkdirAll(filepath.Dir(d.link(instance)), 0o755); err != nil {
		return "", err
	}
	return dir, errors.Join(os.Symlink(dir, d.link(instance)), durable.SyncDirs(filepath.Dir(d.link(instance))))
}

// ServerLog returns the path of the PostgreSQL log of a local instance, which need not exist yet.
func (d Disks) ServerLog(i model.Instance) string {
	root, err := os.Readlink(d.link(i.Name))
	if err != nil {
		root = d.defaultRoot
	}
	return (&control.Instance{Options: control.Options{Data: root, Name: i.Name, Incarnation: i.Incarnation}}).ServerLog()
}

// findStateFiles returns the localFile of every incarnation whose directory name matches the glob pattern.
func (d Disks) findStateFiles(pattern string) (paths []string, err error) {
	roots := append([]string{d.defaultRoot}, slices.Collect(maps.Values(d.pools))...)
	links, err := filepath.Glob(d.link("*"))
	for _, link := range links {
		if dir, err := os.Readlink(link); err == nil {
			roots = append(roots, dir)
		}
	}
	slices.Sort(roots)
	for _, dir := range slices.Compact(roots) {
		found, globErr := filepath.Glob(filepath.Join(dir, "instances", "*", pattern, localFile))
		paths, err = append(paths, found...), errors.Join(err, globErr)
	}
	return paths, err
}

// removeIfEmpty removes an instance's directory and link once its last incarnation is gone.
func (d Disks) removeIfEmpty(dir string) {
	if os.Remove(dir) == nil {
		_ = os.Remove(d.link(filepath.Base(dir))) // exists only for an instance in a pool
	}
}

// mountTimeout is how long the daemon waits for its data disk before it exits and systemd restarts it.
const mountTimeout = time.Minute

// AwaitDisk waits until the disk that previously held data_dir is mounted. Without it the directory would be
// empty and all data would be considered lost. The mount point is recorded next to the configuration file.
// AwaitDisk fails with model.CodeUnavailable after a minute.
func AwaitDisk(ctx context.Context, c config.Daemon, log *slog.Logger) error {
	record := c.Path + ".disk"
	text, err := os.ReadFile(record)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir, disk, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	for start := clock.SinceBoot(); dir == c.DataDir && disk != "/" && !host.IsMountPoint(disk); {
		if clock.SinceBoot()-start > mountTimeout {
			return model.Errorf(model.CodeUnavailable, "no disk is mounted at %s, which held %s", disk, dir).
				At("data_dir").WithHint("mount it; if data_dir no longer has its own disk, remove %s", record)
		}
		if err := clock.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	current := host.MountPoint(c.DataDir)
	if dir == c.DataDir && disk == current || len(text) == 0 && current == "/" {
		return nil
	}
	if err := durable.WriteFile(record, []byte(c.DataDir+"\n"+current+"\n")); err != nil {
		log.Warn("failed to record the data disk; the next start will not wait for it", "disk", current, "error", err)
	}
	return nil
}
