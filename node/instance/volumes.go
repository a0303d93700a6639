package instance

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/reserve"
	"github.com/pgctl/pgctl/system/userfs"
	"github.com/pgctl/pgctl/system/volume"
)

// walSuffix cannot occur in the name of an instance.
const walSuffix = "_wal"

// VolumeName returns the name of an instance's volume, which is also that of its link; see Disks.
func VolumeName(instance string, kind model.VolumeKind) string {
	if kind == model.WALVolume {
		return instance + walSuffix
	}
	return instance
}

// OfVolume returns the instance of the volume that VolumeName has named.
func OfVolume(name string) string { return strings.TrimSuffix(name, walSuffix) }

// PoolFor returns the name of the pool in which this host places a volume of a new instance. The empty name stands for
// data_dir, or for no WAL volume.
func (d Disks) PoolFor(spec *model.ClusterSpec, kind model.VolumeKind) string {
	pool := spec.Volume(kind).Pool
	if _, has := d.pools[pool]; has || kind == model.WALVolume {
		return pool
	}
	if d.pools[model.DefaultPool].Enforces() {
		return model.DefaultPool
	}
	return ""
}

// IsNew reports whether Open has yet to choose the storage root of an instance. It returns false with the error of
// lstat if it cannot tell whether the instance has a link or a directory.
func (d Disks) IsNew(instance string) (bool, error) {
	for _, path := range []string{d.Link(instance), filepath.Join(d.defaultRoot, "instances", instance)} {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return true, nil
}

// UsesVolume reports whether Open has placed an instance on its volume of the given kind. A missing link means that it
// has not; any other error of readlink is returned.
func (d Disks) UsesVolume(instance string, kind model.VolumeKind) (bool, error) {
	name := VolumeName(instance, kind)
	root, err := os.Readlink(d.Link(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return d.isVolume(root, name), err
}

// isVolume reports whether a storage root is that of the named volume.
func (d Disks) isVolume(root, name string) bool { return root == volume.Root(d.defaultRoot, name) }

// volumeDir returns the directory on a volume that has an entry for each incarnation of its instance.
func (d Disks) volumeDir(instance string, kind model.VolumeKind) string {
	parent := "instances"
	if kind == model.WALVolume {
		parent = "wal"
	}
	return filepath.Join(volume.Root(d.defaultRoot, VolumeName(instance, kind)), parent, instance)
}

// SetAside returns the directories on an instance's volume that belong to its earlier incarnations.
func (d Disks) SetAside(i model.Instance, kind model.VolumeKind) (dirs []string) {
	parent := d.volumeDir(i.Name, kind)
	entries, _ := userfs.Own.ReadDir(parent) // missing until the first incarnation is created
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), string(i.Incarnation)) {
			dirs = append(dirs, filepath.Join(parent, e.Name()))
		}
	}
	return dirs
}

// HasData reports whether the data directory of i has been created.
func (d Disks) HasData(i model.Instance) bool {
	root, _, _ := d.rootsOf(i.Name) // if a disk is missing, so is the directory
	pg := control.Handle{Options: control.Options{Data: root, Name: i.Name, Incarnation: i.Incarnation}}
	_, err := os.Lstat(pg.PGData())
	return err == nil
}

// Vacate removes the root and the link of a mounted volume that no instance needs, provided that it holds no data. It
// reports whether it did. Apart from the leftovers of incarnations that never had data, it uses only rmdir, which
// fails if anything is created meanwhile.
func (d Disks) Vacate(instance string, kind model.VolumeKind) (bool, error) {
	name := VolumeName(instance, kind)
	parent := d.volumeDir(instance, kind)
	root := volume.Root(d.defaultRoot, name)
	if entries, err := userfs.Own.ReadDir(filepath.Dir(root)); err != nil || len(entries) > 1 {
		return false, err
	}

	entries, _ := userfs.Own.ReadDir(parent) // on an error, rmdir decides
	for _, e := range entries {
		if path := filepath.Join(parent, e.Name()); isLeftover(path, kind) {
			if err := os.RemoveAll(path); err != nil {
				return false, err
			}
		}
	}

	for _, dir := range []string{parent, filepath.Dir(parent), root} {
		reserve.RemoveUnused(dir)
		err := syscall.Rmdir(dir)
		if errors.Is(err, syscall.ENOTEMPTY) {
			return false, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, &fs.PathError{Op: "rmdir", Path: dir, Err: err}
		}
	}

	if linked, err := d.UsesVolume(instance, kind); !linked {
		return err == nil, err
	}
	err := errors.Join(os.Remove(d.Link(name)), durable.SyncDirs(filepath.Dir(d.Link(name))))
	return err == nil, err
}

// isLeftover reports whether path is a disk probe's file, or belongs to an incarnation that got no further than its
// credentials and an empty WAL directory.
func isLeftover(path string, kind model.VolumeKind) bool {
	if kind == model.WALVolume {
		entries, err := userfs.Own.ReadDir(path)
		isEmptyDir := err == nil && len(entries) == 0
		return isProbeFile(path) || isEmptyDir
	}
	missing := func(name string) bool {
		_, err := os.Lstat(filepath.Join(path, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	return model.Incarnation(filepath.Base(path)).Valid() && !missing("tls") && missing(localFile) && missing("pgdata")
}

func isProbeFile(path string) bool {
	return strings.TrimSuffix(filepath.Base(path), ".new") == "probe"
}

// place returns the storage roots of an instance's data and WAL; see rootsOf. It chooses them if the instance is new.
// The choice is made nowhere else, so that it cannot change while the instance is open.
func (d Disks) place(instance string, c *model.Cluster) (data, wal string, err error) {
	spec := &c.Spec
	isNew, err := d.IsNew(instance)
	if err != nil {
		return "", "", err
	}

	if c.Status.OwnerChange.In(model.StepStart) { // a release has left the logs of an earlier instance of that name
		isNew = true
		if err := d.unlinkOtherRoots(instance, spec); err != nil {
			return "", "", err
		}
	}
	if isNew && spec.WALDirectory != "" && spec.WALVolume.Pool == "" {
		if err := d.linkToWALDirectory(instance, spec.WALDirectory); err != nil {
			return "", "", err
		}
	}

	// The link to the data comes last, because the instance is no longer new then.
	for _, kind := range []model.VolumeKind{model.WALVolume, model.DataVolume} {
		if pool := d.PoolFor(spec, kind); isNew && pool != "" {
			if err := d.linkToPool(VolumeName(instance, kind), pool); err != nil {
				return "", "", err
			}
		}
	}
	return d.rootsOf(instance)
}

// unlinkOtherRoots removes the links of an instance that lead elsewhere than spec says.
func (d Disks) unlinkOtherRoots(instance string, spec *model.ClusterSpec) error {
	wanted := map[model.VolumeKind]string{
		model.DataVolume: d.pools[d.PoolFor(spec, model.DataVolume)].Path,
		model.WALVolume:  cmp.Or(d.pools[spec.WALVolume.Pool].Path, spec.WALDirectory),
	}
	for kind, root := range wanted {
		link := d.Link(VolumeName(instance, kind))
		if current, err := os.Readlink(link); err == nil && current != root {
			if err := errors.Join(os.Remove(link), durable.SyncDirs(filepath.Dir(link))); err != nil {
				return err
			}
		}
	}
	return nil
}

// linkToPool creates the link of the given name unless it exists.
func (d Disks) linkToPool(name, poolName string) error {
	if _, err := os.Lstat(d.Link(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	pool, has := d.pools[poolName]
	root := pool.Path
	switch {
	case !has:
		return model.Errorf(model.CodeRefused, "this host has no storage pool %s", poolName)
	case pool.Enforces():
		root = volume.Root(d.defaultRoot, name)
		if _, err := os.Stat(root); err != nil {
			return fmt.Errorf("%w: %w", node.ErrVolumePending, err)
		}
	default:
		if err := d.OpenPool(poolName); err != nil {
			return err
		}
	}
	return d.link(name, root)
}

// linkToWALDirectory creates the link to the WAL of an instance unless it exists.
func (d Disks) linkToWALDirectory(instance, dir string) error {
	name := VolumeName(instance, model.WALVolume)
	if _, err := os.Lstat(d.Link(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := openRoot(dir, model.WALDirectoryField); err != nil {
		return err
	}
	return d.link(name, dir)
}

func (d Disks) link(name, root string) error {
	dir := filepath.Dir(d.Link(name))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(os.Symlink(root, d.Link(name)), durable.SyncDirs(d.defaultRoot, dir))
}
