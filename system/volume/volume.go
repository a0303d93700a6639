// Package volume creates, mounts, grows and removes file systems of limited size, on logical volumes or in
// preallocated files. Every operation can be repeated after a crash at any point.
//
// The file system is XFS: it grows online in one transaction, and allocates inodes on demand.
//
// Each volume has a record, DATA_DIR/volumes/NAME.json, and is mounted at DATA_DIR/volumes/NAME. The record is written
// before the device exists and has a random ID that is part of the device's name. No other device is ever formatted or
// removed.
package volume

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	sizeUnit     = 4 << 20 // LVM's default extent size
	recordSuffix = ".json"
	rootName     = "pgctl"

	// Without allocsize, XFS reserves up to a file's size again as it grows (speculative preallocation; see xfs(5)). One
	// write to a table then takes a quarter of a small volume, which is full before it can grow.
	mountOptions = "noatime,nodev,nosuid,allocsize=64k"
)

// Volume is the record of a volume. Its JSON keys are a stable format.
type Volume struct {
	Name     string `json:"name"`
	ID       string `json:"id"`
	PoolName string `json:"poolName"`
	Pool     Pool   `json:"pool"` // as configured when the volume was created
	Size     int64  `json:"size"` // bytes that the file system has been given
	// Formatted is false while the volume is being created or removed. Only then is it known to hold no data.
	Formatted bool `json:"formatted"`
}

// device is the storage below a volume's file system.
type device interface {
	// path returns the file or block device that holds the file system.
	path() string
	// existing returns the names of all devices in the pool, including those of other owners.
	existing(ctx context.Context) ([]string, error)
	// allocate creates the device or extends it to at least size bytes, and returns its size. It never shrinks it.
	allocate(ctx context.Context, size int64, create bool) (int64, error)
	// mount mounts the file system at dir.
	mount(ctx context.Context, dir string) error
	// inspect checks that the block device number is this device, and returns the bytes allocated to it.
	inspect(number uint64) (int64, error)
	// refresh makes the kernel aware of the size of the block device number.
	refresh(ctx context.Context, number uint64) error
	// remove deletes the device if it exists.
	remove(ctx context.Context) error
}

// Store manages the volumes of a host. It is safe for concurrent use, but calls for one volume must not overlap.
type Store struct {
	DataDir string
	Run     Runner

	pools sync.Map // *sync.Mutex by Pool, held from a check of the free space until the allocation is done
}

func mountPoint(dataDir, name string) string { return filepath.Join(dataDir, "volumes", name) }

// Root returns the directory in which a volume's users keep their files. It lies below the mount point, so it exists
// only while the volume is mounted.
func Root(dataDir, name string) string { return filepath.Join(mountPoint(dataDir, name), rootName) }

// Record returns the path of a volume's record.
func (s *Store) Record(name string) string { return mountPoint(s.DataDir, name) + recordSuffix }

// devicePrefix returns the start of the names of the devices that any record with v's name could have.
func (v *Volume) devicePrefix() string { return "pgctl." + v.Name + "." }

func (s *Store) device(v *Volume) device {
	tools := tools{run: s.Run, label: v.Name}
	if v.Pool.Type == LVM {
		return logicalVolume{tools: tools, group: v.Pool.VolumeGroup, name: v.devicePrefix() + v.ID}
	}
	return loopFile{tools: tools, dir: v.Pool.Path, name: v.devicePrefix() + v.ID + ".img"}
}

// Source returns the device or file of a volume, and the options with which mount(8) mounts it. It returns
// model.CodeNotFound if the volume has no record, and otherwise fails like Load.
func (s *Store) Source(name string) (path, options string, err error) {
	switch v, err := s.Load(name); {
	case err != nil:
		return "", "", err
	case v == nil:
		return "", "", model.Errorf(model.CodeNotFound, "%s is missing", s.Record(name))
	case v.Pool.Type == Loop:
		return s.device(v).path(), "loop," + mountOptions, nil
	default:
		return s.device(v).path(), mountOptions, nil
	}
}

// Names returns the names of all volumes. It fails if their directory exists but cannot be read.
func (s *Store) Names() (names []string, err error) {
	entries, err := os.ReadDir(mountPoint(s.DataDir, ""))
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), recordSuffix); ok {
			names = append(names, name)
		}
	}
	return names, ignoreMissing(err)
}

// Load returns the record of a volume, or nil if there is none. It returns model.CodeRefused if the record is invalid.
func (s *Store) Load(name string) (*Volume, error) {
	text, err := os.ReadFile(s.Record(name))
	if err != nil {
		return nil, ignoreMissing(err)
	}

	var v Volume
	var present struct{ Formatted *bool } // a missing key must not pass for a volume without data
	err = errors.Join(json.Unmarshal(text, &v), json.Unmarshal(text, &present))
	if err != nil || present.Formatted == nil || v.Name != name || v.ID == "" || !v.Pool.Enforces() {
		return nil, model.Errorf(model.CodeRefused, "%s is not a valid record of a volume", s.Record(name))
	}
	return &v, nil
}

func (s *Store) save(v *Volume) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(s.Record(v.Name), append(text, '\n'))
}

// Create creates and formats a volume of at least size bytes, which has no record yet. It fails with
// model.CodeUnavailable if the pool is exhausted, and with model.CodeRefused if the pool has a volume of that name
// without a record here. After a failure, nothing remains, or a record that is not Formatted.
func (s *Store) Create(ctx context.Context, name, poolName string, pool Pool, size int64) (*Volume, error) {
	v := &Volume{Name: name, ID: strings.ToLower(rand.Text()[:8]), PoolName: poolName, Pool: pool}
	d := s.device(v)
	others, err := d.existing(ctx)
	if err != nil {
		return nil, err
	}
	for _, other := range others {
		if strings.HasPrefix(other, v.devicePrefix()) {
			return nil, model.Errorf(model.CodeRefused, "pool %s has %s, of which this host has no record", poolName, other).
				WithHint("it may hold data of this instance and was not modified; rename or remove it")
		}
	}

	dir := mountPoint(s.DataDir, name)
	if err := errors.Join(os.MkdirAll(dir, 0o755), durable.SyncDirs(s.DataDir), s.save(v)); err != nil {
		return nil, err
	}

	v.Size, err = s.allocate(ctx, v, size, true)
	if err == nil {
		// Without -K, mkfs discards all blocks. Sectors of 4096 bytes work on every disk.
		_, err = s.Run(ctx, name, "mkfs.xfs", "-q", "-f", "-K", "-s", "size=4096", d.path())
	}
	if err != nil {
		return nil, errors.Join(err, s.Remove(ctx, v))
	}

	v.Formatted = true
	return v, s.save(v)
}

func (s *Store) allocate(ctx context.Context, v *Volume, size int64, create bool) (int64, error) {
	entry, _ := s.pools.LoadOrStore(v.Pool, &sync.Mutex{})
	lock := entry.(*sync.Mutex)
	lock.Lock()
	defer lock.Unlock()

	rounded := (max(size, model.MinVolumeSize) + sizeUnit - 1) / sizeUnit * sizeUnit
	size, err := s.device(v).allocate(ctx, rounded, create)
	if short, ok := errors.AsType[shortage](err); ok {
		return 0, model.Errorf(model.CodeUnavailable, "pool %s is exhausted: %w", v.PoolName, short).
			WithHint("extend the pool, or remove data that is no longer needed")
	}
	return size, err
}

// shortage is the error of an allocation that does not fit. The figures are in bytes.
type shortage struct{ needed, free int64 }

func (s shortage) Error() string {
	return fmt.Sprintf("%s more are needed, %s are free", model.FormatBytes(s.needed), model.FormatBytes(s.free))
}

// mounted returns the number of the block device that is mounted at dir, if any.
func mounted(dir string) (number uint64, ok bool, err error) {
	var self, parent unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &self), unix.Stat(filepath.Dir(dir), &parent)); err != nil {
		return 0, false, ignoreMissing(&fs.PathError{Op: "stat", Path: dir, Err: err})
	}
	return self.Dev, self.Dev != parent.Dev, nil
}

// Mount mounts a Formatted volume unless it is mounted, and makes sure that its Root exists. For a mounted volume it
// runs no program. It returns model.CodeRefused if another file system is mounted in its place.
func (s *Store) Mount(ctx context.Context, v *Volume) error {
	dir := mountPoint(s.DataDir, v.Name)
	d := s.device(v)
	number, ok, err := mounted(dir)
	if err != nil {
		return err
	}

	if !ok {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if err := d.mount(ctx, dir); err != nil {
			return err
		}
		number, _, err = mounted(dir)
		if err != nil {
			return err
		}
	}
	if _, err := d.inspect(number); err != nil {
		return err
	}

	root := Root(s.DataDir, v.Name)
	if _, err := os.Lstat(root); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.Mkdir(root, 0o755), durable.SyncDirs(dir))
}

// Grow extends a mounted volume to at least size bytes and updates v. It also completes an interrupted growth, and
// follows a device that was extended by hand. It fails with model.CodeUnavailable, changing nothing, if the pool is
// exhausted. If there is nothing to do, it runs no program.
func (s *Store) Grow(ctx context.Context, v *Volume, size int64) error {
	dir := mountPoint(s.DataDir, v.Name)
	d := s.device(v)
	number, _, err := mounted(dir)
	if err != nil {
		return err
	}
	allocated, err := d.inspect(number)
	if err != nil || max(size, allocated) <= v.Size {
		return err
	}

	grown := *v
	grown.Size, err = s.allocate(ctx, v, max(size, allocated), false)
	if err != nil {
		return err
	}
	if err := d.refresh(ctx, number); err != nil {
		return err
	}
	if _, err := s.Run(ctx, v.Name, "xfs_growfs", "-d", dir); err != nil {
		return err
	}

	if err := s.save(&grown); err != nil {
		return err
	}
	*v = grown
	return nil
}

// Used returns the bytes of a mounted volume that are not available for files. It returns fs.ErrNotExist if the volume
// is not mounted.
func (s *Store) Used(v *Volume) (int64, error) {
	space, err := userfs.Own.Space(Root(s.DataDir, v.Name))
	return max(v.Size-space.Free, 0), err
}

// Remove unmounts and deletes a volume. A Formatted one must be mounted and have no files, not even its Root;
// otherwise Remove fails with model.CodeRefused.
func (s *Store) Remove(ctx context.Context, v *Volume) error {
	dir := mountPoint(s.DataDir, v.Name)
	d := s.device(v)
	number, isMounted, err := mounted(dir)
	if err != nil {
		return err
	}
	if isMounted {
		if _, err := d.inspect(number); err != nil {
			return err
		}
	}

	if v.Formatted {
		if entries, err := os.ReadDir(dir); err != nil || !isMounted || len(entries) > 0 {
			return errors.Join(err, model.Errorf(model.CodeRefused, "volume %s is not known to be empty", v.Name))
		}
		v.Formatted = false
		if err := s.save(v); err != nil {
			return err
		}
	}

	if isMounted {
		if _, err := s.Run(ctx, v.Name, "umount", dir); err != nil {
			return err
		}
	}
	if err := d.remove(ctx); err != nil {
		return err
	}
	if err := ignoreMissing(os.Remove(dir)); err != nil {
		return err
	}
	return errors.Join(os.Remove(s.Record(v.Name)), durable.SyncDirs(filepath.Dir(dir)))
}

// sysfs returns the path of a file in the directory of a block device.
func sysfs(number uint64, name string) string {
	return fmt.Sprintf("/sys/dev/block/%d:%d/%s", unix.Major(number), unix.Minor(number), name)
}

func wrongDevice(d device) error {
	return model.Errorf(model.CodeRefused, "the file system at the mount point is not that of %s", d.path())
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
