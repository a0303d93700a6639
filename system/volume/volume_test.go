package volume_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/volume"
	"github.com/pgctl/pgctl/system/volume/volumetest"
)

const gib = 1 << 30

func TestMain(m *testing.M) { os.Exit(volumetest.Main(m)) }

// fixture is a pool of less than 5 GiB. The tests do not run in parallel, because one's child process would briefly
// inherit another's open files and make its umount fail.
type fixture struct {
	*testing.T
	store *volume.Store
	pool  volume.Pool
	disk  volumetest.Disk // of a loop pool
}

func newLoopFixture(t *testing.T) *fixture {
	disk := volumetest.NewDisk(t, 4*gib)
	store := &volume.Store{DataDir: volumetest.DataDir(t), Run: volume.RunDirectly}
	return &fixture{T: t, store: store, pool: volume.Pool{Type: volume.Loop, Path: disk.Dir}, disk: disk}
}

func newLVMFixture(t *testing.T) *fixture {
	group := os.Getenv("PGCTL_TEST_VOLUME_GROUP")
	if group == "" {
		t.Skip("needs an empty volume group; make soak NAME=lvm provides one in a virtual machine")
	}
	store := &volume.Store{DataDir: volumetest.DataDir(t), Run: volume.RunDirectly}
	return &fixture{T: t, store: store, pool: volume.Pool{Type: volume.LVM, VolumeGroup: group}}
}

func forEachType(t *testing.T, test func(*fixture)) {
	t.Run("loop", func(t *testing.T) { test(newLoopFixture(t)) })
	t.Run("lvm", func(t *testing.T) { test(newLVMFixture(t)) })
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) run(program string, args ...string) string {
	f.Helper()
	out, err := volume.RunDirectly(f.Context(), "", program, args...)
	f.must(err)
	return out
}

func (f *fixture) create(name string) *volume.Volume {
	f.Helper()
	v, err := f.store.Create(f.Context(), name, "fast", f.pool, gib)
	f.must(err)
	f.must(f.store.Mount(f.Context(), v))
	return v
}

func (f *fixture) load(name string) *volume.Volume {
	f.Helper()
	v, err := f.store.Load(name)
	f.must(err)
	return v
}

func (f *fixture) path(v *volume.Volume, name string) string {
	return filepath.Join(volume.Root(f.store.DataDir, v.Name), name)
}

func (f *fixture) remove(v *volume.Volume) {
	f.Helper()
	f.must(os.RemoveAll(f.path(v, "")))
	f.must(f.store.Remove(f.Context(), v))
}

// devices returns the names of the files or logical volumes in the pool.
func (f *fixture) devices() []string {
	f.Helper()
	if f.pool.Type == volume.LVM {
		return strings.Fields(f.run("lvm", "lvs", "--noheadings", "-o", "lv_name", f.pool.VolumeGroup))
	}
	return strings.Fields(f.run("ls", f.pool.Path))
}

// reboot leaves a volume as a reboot does.
func (f *fixture) reboot(v *volume.Volume) {
	f.Helper()
	f.run("umount", f.path(v, ".."))
	if f.pool.Type == volume.LVM {
		f.run("lvm", "vgchange", "--activate", "n", f.pool.VolumeGroup)
	}
}

func (f *fixture) write(v *volume.Volume, text string) {
	f.Helper()
	file, err := os.Create(f.path(v, "row"))
	f.must(err)
	_, err = file.WriteString(text)
	f.must(errors.Join(err, file.Sync(), file.Close()))
}

func (f *fixture) expectRow(v *volume.Volume, want string) {
	f.Helper()
	if got, err := os.ReadFile(f.path(v, "row")); string(got) != want {
		f.Errorf("the volume has %.20q, want %.20q: %v", got, want, err)
	}
}

func (f *fixture) expectRoom(v *volume.Volume, size int64, want bool) {
	f.Helper()
	err := volumetest.Allocate(f.path(v, "ballast"), size)
	if (want && err != nil) || (!want && !errors.Is(err, unix.ENOSPC)) {
		f.Errorf("allocating %s: %v", model.FormatBytes(size), err)
	}
	f.must(os.Remove(f.path(v, "ballast")))
}

func TestLifecycle(t *testing.T) {
	forEachType(t, func(f *fixture) {
		ctx := f.Context()
		v := f.create("shop-0")
		f.write(v, "one")
		f.expectRoom(v, gib, false)
		for piece := int64(gib); piece >= 4096; piece /= 2 { // even a completely full volume can grow
			_ = volumetest.Allocate(f.path(v, fmt.Sprint("filler", piece)), piece) // if it fits
		}
		open, err := os.Open(f.path(v, "row")) // growth must not need an unmount
		f.must(err)
		f.must(errors.Join(f.store.Grow(ctx, v, 2*gib), open.Close()))
		f.expectRoom(v, gib/2, true)

		f.must(f.store.Grow(ctx, v, gib))
		err = f.store.Grow(ctx, v, 20*gib)
		if model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "pool fast is exhausted") {
			f.Errorf("growth beyond the pool: %v", err)
		}
		_, err = f.store.Create(ctx, "big-0", "fast", f.pool, 20*gib)
		if model.CodeOf(err) != model.CodeUnavailable || f.load("big-0") != nil || len(f.devices()) != 1 {
			f.Errorf("creation beyond the pool: %v, leaving %v", err, f.devices())
		}
		if got := f.load(v.Name); *got != *v || v.Size != 2*gib {
			f.Errorf("the record is %+v, want %+v with 2 GiB", got, v)
		}

		f.reboot(v)
		if _, err := os.Stat(f.path(v, "")); !errors.Is(err, os.ErrNotExist) {
			f.Errorf("the root of an unmounted volume: %v", err)
		}
		if err := f.store.Remove(ctx, v); model.CodeOf(err) != model.CodeRefused {
			f.Errorf("an unmounted volume passed for an empty one: %v", err)
		}
		f.must(f.store.Mount(ctx, v))
		if err := f.store.Remove(ctx, v); model.CodeOf(err) != model.CodeRefused {
			f.Errorf("removing a volume with data: %v", err)
		}
		f.expectRow(v, "one")
		f.remove(v)
		if names, err := f.store.Names(); len(names)+len(f.devices()) > 0 || err != nil {
			f.Errorf("left are %v and %v: %v", names, f.devices(), err)
		}
	})
}

// A host that has lost its records must neither replace nor remove the volumes, and must not use another file system
// that it finds at a mount point.
func TestForeignVolumes(t *testing.T) {
	forEachType(t, func(f *fixture) {
		v := f.create("shop-0")
		f.write(v, "one")
		reinstalled := &volume.Store{DataDir: volumetest.DataDir(f), Run: volume.RunDirectly}
		if _, err := reinstalled.Create(f.Context(), v.Name, "fast", f.pool, gib); model.CodeOf(err) != model.CodeRefused {
			f.Errorf("creating a volume beside an unknown one: %v", err)
		}
		f.must(unix.Mount("tmpfs", f.path(v, ".."), "tmpfs", 0, ""))
		for _, err := range []error{f.store.Mount(f.Context(), v), f.store.Remove(f.Context(), v)} {
			if err == nil || !strings.Contains(err.Error(), "is not that of") {
				f.Errorf("with another file system at the mount point: %v", err)
			}
		}
		f.must(unix.Unmount(f.path(v, ".."), 0))
		f.expectRow(v, "one")
		f.remove(v)
	})
}

// crashingAt returns a store that dies just before or just after it runs the named program.
func (f *fixture) crashingAt(program string, after bool) *volume.Store {
	dead := false
	run := func(ctx context.Context, label, name string, args ...string) (string, error) {
		if hit := name == program || args[0] == program; hit && after && !dead {
			f.run(name, args...)
			dead = true
		} else if hit {
			dead = true
		}
		if dead {
			panic(errCrash)
		}
		return volume.RunDirectly(ctx, label, name, args...)
	}
	return &volume.Store{DataDir: f.store.DataDir, Run: run}
}

var errCrash = errors.New("crash")

func (f *fixture) expectCrash(call func() error) {
	f.Helper()
	defer func() {
		if r := recover(); r != errCrash {
			f.Fatalf("recovered %v, want a crash", r)
		}
	}()
	f.Log(call())
}

func TestInterruptedOperations(t *testing.T) {
	forEachType(t, func(f *fixture) {
		ctx := f.Context()
		f.expectCrash(func() error {
			_, err := f.crashingAt("mkfs.xfs", false).Create(ctx, "shop-0", "fast", f.pool, gib)
			return err
		})
		if v := f.load("shop-0"); v.Formatted {
			f.Fatal("the volume counts as formatted")
		}
		f.must(f.store.Remove(ctx, f.load("shop-0")))

		v := f.create("shop-0")
		f.write(v, "one")
		extend := map[volume.Type]string{volume.Loop: "losetup", volume.LVM: "lvextend"}[f.pool.Type]
		for n, crashing := range []*volume.Store{
			f.crashingAt(extend, f.pool.Type == volume.LVM),
			f.crashingAt("xfs_growfs", false), f.crashingAt("xfs_growfs", true),
		} {
			size := v.Size + gib/2
			f.expectCrash(func() error { return crashing.Grow(ctx, v, size) })
			if n == 1 {
				f.reboot(v)
			}
			v = f.load(v.Name)
			f.must(f.store.Mount(ctx, v))
			f.must(f.store.Grow(ctx, v, 0)) // the reason for the growth is forgotten
			if f.expectRow(v, "one"); v.Size != size {
				f.Errorf("crash %d: the size is %d, want %d", n, v.Size, size)
			}
			f.expectRoom(v, size-gib/4, true)
		}

		f.must(os.RemoveAll(f.path(v, "")))
		f.expectCrash(func() error { return f.crashingAt("umount", true).Remove(ctx, v) })
		f.must(f.store.Remove(ctx, f.load(v.Name)))
		if len(f.devices()) > 0 {
			f.Errorf("left are %v", f.devices())
		}
	})
}

func TestGroupSpace(t *testing.T) {
	f := newLVMFixture(t)
	space := func() (total, free int64) {
		total, free, err := volume.GroupSpace(t.Context(), volume.RunDirectly, "", f.pool.VolumeGroup)
		f.must(err)
		return total, free
	}
	f.run("lvm", "lvcreate", "--yes", "--size", "8m", "--name", "theirs", f.pool.VolumeGroup)
	v := f.create("shop-0")
	if total, free := space(); total-free != gib+8<<20 {
		t.Errorf("%d of %d bytes are free", free, total)
	}
	// As if lvextend had died between committing the metadata and loading the table.
	f.run("lvm", "lvextend", "--driverloaded", "n", "--size", "2g", f.pool.VolumeGroup+"/pgctl.shop-0."+v.ID)
	f.must(f.store.Grow(t.Context(), v, 2*gib))
	f.expectRoom(v, gib+gib/2, true)
	if f.remove(v); !slices.Equal(f.devices(), []string{"theirs"}) {
		t.Errorf("the volume group has %v", f.devices())
	}
	f.run("lvm", "lvremove", "--yes", f.pool.VolumeGroup+"/theirs")
	if _, _, err := volume.GroupSpace(t.Context(), volume.RunDirectly, "", "absent"); err == nil {
		t.Error("no error for a missing volume group")
	}
}

func (f *fixture) ioctl(dir string, request uintptr, argument unsafe.Pointer) error {
	f.Helper()
	file, err := os.Open(dir)
	f.must(err)
	defer file.Close()
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, file.Fd(), request, uintptr(argument)); errno != 0 {
		return errno
	}
	return nil
}

// setQueue changes a setting of the volume's block device, and skips the test if sysfs is read-only.
func (f *fixture) setQueue(v *volume.Volume, name, value string) {
	var stat unix.Stat_t
	f.must(unix.Stat(f.path(v, ""), &stat))
	path := fmt.Sprintf("/sys/dev/block/%d:%d/queue/%s", unix.Major(stat.Dev), unix.Minor(stat.Dev), name)
	if err := os.WriteFile(path, []byte(value), 0o644); err != nil {
		f.Skipf("needs a writable sysfs: %v", err)
	}
}

func TestLoopFileStaysAllocated(t *testing.T) {
	f := newLoopFixture(t)
	v := f.create("shop-0")
	f.write(v, "one")
	allocated := func() bool {
		var stat unix.Stat_t
		f.must(unix.Stat(filepath.Join(f.pool.Path, f.devices()[0]), &stat))
		return stat.Blocks*512 >= gib
	}
	trim := func() error {
		const fitrim = 0xc0185879
		return f.ioctl(f.path(v, ""), fitrim, unsafe.Pointer(&[3]uint64{0, math.MaxInt64, 0}))
	}
	if !allocated() {
		t.Error("the file has holes after mkfs")
	}
	refused := trim()
	f.setQueue(v, "discard_max_bytes", fmt.Sprint(gib))
	if !errors.Is(refused, unix.EOPNOTSUPP) || !allocated() {
		t.Errorf("fstrim was not refused: %v", refused)
	}
	if f.must(trim()); allocated() {
		t.Fatal("fstrim punched no holes although discards are enabled")
	}
	if f.must(f.store.Mount(t.Context(), v)); !allocated() {
		t.Error("the holes were not filled")
	}
	f.expectRow(v, "one")
}

func TestFsyncSurvivesPowerLoss(t *testing.T) {
	f := newLoopFixture(t)
	v := f.create("shop-0")
	f.setQueue(v, "write_cache", "write through") // the kernel would drop flushes
	f.must(f.store.Mount(t.Context(), v))
	rows := strings.Repeat("committed", 1<<20) // reaches blocks whose first write changes the metadata of the disk
	f.write(v, rows)

	const shutdown = 0x8004587d
	withoutLogFlush := uint32(2)
	for _, dir := range []string{f.disk.Dir, f.path(v, "..")} {
		f.must(f.ioctl(dir, shutdown, unsafe.Pointer(&withoutLogFlush)))
	}
	f.must(unix.Unmount(f.path(v, ".."), unix.MNT_DETACH))
	// The disk is busy until the kernel has released the volume's loop device.
	eventually.NoError(t, "the disk is unmounted", func() error { return unix.Unmount(f.disk.Dir, 0) })
	if err := f.store.Mount(t.Context(), v); err == nil {
		t.Fatal("mounted a volume whose disk is missing")
	}
	f.must(f.disk.Mount(t))
	f.must(f.store.Mount(t.Context(), v))
	f.expectRow(v, rows)
}
