package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/reserve"
	"github.com/pgctl/pgctl/system/userfs"
	"github.com/pgctl/pgctl/system/volume"
)

// Disks locates instances in a host's storage roots: data_dir and the pools. An incarnation lives in
// ROOT/instances/INSTANCE/INCARNATION. For an instance in a pool, the symbolic link
// data_dir/elsewhere/INSTANCE points to its root, so that it is still found after the pools are reconfigured.
// WAL in a pool of its own lives in ROOT/wal/INSTANCE, and the link to that root is INSTANCE_wal. In a pool that
// enforces sizes, the root is on a volume that only this instance uses.
type Disks struct {
	defaultRoot string                 // data_dir
	pools       map[string]volume.Pool // by name
}

// NewDisks returns the data directory and the storage pools of c.
func NewDisks(c config.Daemon) Disks { return Disks{c.DataDir, c.Pools} }

// Link returns the path of the link to the storage root of the volume or instance with the given name.
func (d Disks) Link(name string) string { return filepath.Join(d.defaultRoot, "elsewhere", name) }

// Ready returns the sorted names of the pools for which OpenPool succeeds, and an error that describes the others.
func (d Disks) Ready() (names []string, err error) {
	for _, pool := range slices.Sorted(maps.Keys(d.pools)) {
		if problem := d.OpenPool(pool); problem != nil {
			err = errors.Join(err, problem)
			continue
		}
		names = append(names, pool)
	}
	return names, err
}

// OpenPool creates a pool's directory, if it has one, provided that its disk is mounted. It returns the problem that
// host.CheckPool finds, or model.CodeRefused if the directory cannot be created. Either names the field pools.NAME.
func (d Disks) OpenPool(name string) error {
	dir := d.pools[name].Path
	if dir == "" {
		return nil
	}
	return openRoot(dir, "pools."+name)
}

// openRoot is OpenPool for any storage root, which field has named.
func openRoot(dir, field string) error {
	if problem := host.CheckPool(dir); problem != nil {
		return problem.At(field)
	}
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		// Not %w: a missing pool must not pass for an instance that has no files yet.
		return model.Errorf(model.CodeRefused, "cannot create the directory: %v", err).At(field)
	}
	return nil
}

// rootsOf returns the storage roots of an instance's data and WAL. The latter is empty if the WAL is with the data. It
// fails if one of them is not available.
func (d Disks) rootsOf(instance string) (data, wal string, err error) {
	data, err = d.linkedRoot(instance, model.DataVolume)
	if err == nil {
		wal, err = d.linkedRoot(instance, model.WALVolume)
	}
	return cmp.Or(data, d.defaultRoot), wal, err
}

// linkedRoot returns the target of an instance's link, or "" if there is no link.
func (d Disks) linkedRoot(instance string, kind model.VolumeKind) (string, error) {
	name := VolumeName(instance, kind)
	root, err := os.Readlink(d.Link(name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}

	switch _, err := os.Stat(root); {
	case err == nil:
		return root, nil
	case d.isVolume(root, name):
		return "", fmt.Errorf("%w: %w", node.ErrVolumePending, err)
	default:
		// Not %w: a missing disk must not pass for an instance that has no files yet.
		return "", model.Errorf(model.CodeUnavailable, "the %s disk of %s is unavailable: %v", kind, instance, err).
			WithHint("mount it; if it is permanently lost, remove %s", d.Link(name))
	}
}

// ServerLog returns the path of the PostgreSQL log of a local incarnation, which may have been replaced. The log need
// not exist.
func (d Disks) ServerLog(i model.Instance) string {
	root, err := os.Readlink(d.Link(i.Name))
	if err != nil {
		root = d.defaultRoot
	}
	pg := &control.Handle{Options: control.Options{Data: root, Name: i.Name, Incarnation: i.Incarnation}}
	_, err = userfs.Own.Lstat(pg.Dir() + model.ReplacedSuffix)
	pg.Replaced = err == nil
	return pg.ServerLog()
}

// findStateFiles returns the localFile of every incarnation whose directory name matches the glob pattern.
func (d Disks) findStateFiles(pattern string) ([]string, error) {
	return d.find(filepath.Join("*", pattern, localFile))
}

// find returns the paths that match a glob pattern, which begins with the name of an instance, on all disks.
func (d Disks) find(pattern string) (paths []string, err error) {
	roots := []string{d.defaultRoot}
	for _, pool := range d.pools {
		if !pool.Enforces() {
			roots = append(roots, pool.Path)
		}
	}
	links, err := userfs.Own.Glob(d.Link("*"))
	for _, link := range links {
		if dir, err := os.Readlink(link); err == nil {
			roots = append(roots, dir)
		}
	}

	slices.Sort(roots)
	for _, dir := range slices.Compact(roots) {
		found, globErr := userfs.Own.Glob(filepath.Join(dir, "instances", pattern))
		paths = append(paths, found...)
		err = errors.Join(err, globErr)
	}
	return paths, err
}

// RemoveIfEmpty removes an instance's directories and links once its last incarnation is gone.
func (d Disks) RemoveIfEmpty(dir string) {
	if os.Remove(dir) != nil {
		return
	}

	reserve.RemoveUnused(filepath.Dir(dir))

	instance := filepath.Base(dir)
	if root, _ := d.linkedRoot(instance, model.WALVolume); root != "" {
		files, _ := userfs.Own.Glob(filepath.Join(root, "wal", instance, "*"))
		for _, file := range files {
			if isProbeFile(file) {
				_ = os.Remove(file)
			}
		}
		_ = os.Remove(filepath.Join(root, "wal", instance))
		reserve.RemoveUnused(filepath.Join(root, "wal"))
	}

	for _, kind := range model.VolumeKinds {
		_ = os.Remove(d.Link(VolumeName(instance, kind))) // exists only for an instance in a pool
	}
}

// KillInDataDir kills the processes of an instance, unless it is in a pool. It needs no access to the disk.
func (d Disks) KillInDataDir(ctx context.Context, i model.Instance, log *slog.Logger) {
	pg := &control.Handle{Options: control.Options{Data: d.defaultRoot, Name: i.Name, Incarnation: i.Incarnation}}
	kill(ctx, pg.PGData(), log)
}

// kill sends SIGKILL to the processes of a data directory. It does not wait for those that wait for the disk.
func kill(ctx context.Context, dir string, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if err := (process.Local{}).KillAll(ctx, dir); err != nil {
		log.Warn("PostgreSQL has not exited yet", "error", err)
	}
}

// CheckMounted fails unless the disk that previously held data_dir is mounted. Without it the directory would be
// empty and all data would be considered lost. The mount point is recorded next to the configuration file.
func CheckMounted(c config.Daemon, log *slog.Logger) error {
	return checkMounted(c.DataDir, host.MountPoint(c.DataDir), c.Path+".disk", log)
}

// CheckRaftMounted is like CheckMounted, for a disk that was mounted on the Raft directory. Without it, a new Raft log
// would be begun on the disk below, and the mount would later hide that.
func CheckRaftMounted(c config.Daemon, log *slog.Logger) error {
	current := "/" // CheckMounted covers the disk of data_dir
	if host.IsMountPoint(c.RaftDir()) {
		current = c.RaftDir()
	}
	return checkMounted(c.RaftDir(), current, c.Path+".raft-disk", log)
}

// checkMounted fails if record names a mount point for dir that is none now. Otherwise it records current.
func checkMounted(dir, current, record string, log *slog.Logger) error {
	text, err := userfs.Own.ReadFile(record)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	recorded, disk, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	if recorded == dir && disk != "/" && !host.IsMountPoint(disk) {
		return fmt.Errorf("no disk is mounted at %s (if %s no longer has its own, remove %s)", disk, dir, record)
	}

	upToDate := recorded == dir && disk == current
	neverHadDisk := len(text) == 0 && current == "/"
	if upToDate || neverHadDisk {
		return nil
	}
	if err := durable.WriteFile(record, []byte(dir+"\n"+current+"\n")); err != nil {
		log.Warn("failed to record the disk; the next start will not wait for it", "disk", current, "error", err)
	}
	return nil
}
