package hosts

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"
)

const copySuffix = "copy" // of the name of a host that Duplicate has made

// snapshotDir returns the directory with the images that a snapshot has of h.
func (l *Lab) snapshotDir(name string, h Host) string {
	return filepath.Join(l.file("snapshots"), name, h.Name)
}

// Snapshot copies all disks of the hosts at one instant, as a hypervisor does with the help of a guest agent: the
// processes are frozen and the file systems flushed, but no memory is kept. The hosts then go on. On a busy machine,
// the pause can be long enough for a failover. It replaces what an earlier snapshot of that name has of these hosts.
// It fails if a disk is stalled or dead.
func (l *Lab) Snapshot(ctx context.Context, name string, all ...Host) (err error) {
	if !validName.MatchString(name) {
		return fmt.Errorf("invalid snapshot name %q: use a-z, 0-9 and -, at most 12 characters", name)
	}

	var running []Host
	for _, h := range all {
		dir := l.snapshotDir(name, h)
		if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755), l.mountDisks(ctx, h)); err != nil {
			return err
		}
		if err := l.Sync(h); err != nil { // shortens the pause
			return err
		}
		if l.Running(h) {
			running = append(running, h)
		}
	}

	defer func() {
		for _, h := range running {
			err = errors.Join(err, l.writeCgroupFile(h, "cgroup.freeze", "0"))
		}
	}()
	for _, h := range running {
		if err := l.FreezeProcesses(ctx, h); err != nil {
			return err
		}
	}

	var copies errgroup.Group
	for _, h := range all {
		for _, i := range l.images(h) {
			copies.Go(func() error { return i.save(ctx, l.snapshotDir(name, h)) })
		}
	}
	return copies.Wait()
}

// save copies a mounted image into dir.
func (i image) save(ctx context.Context, dir string) error {
	if err := i.ioctl(fiFreeze, 0); err != nil {
		return err
	}
	_, err := run(ctx, "cp", "--reflink=auto", i.file, dir)
	return errors.Join(err, i.ioctl(fiThaw, 0))
}

// Revert cuts the power of h and puts back its disks from a snapshot, which can be used again. The host stays off
// until Start. Its address and its journal are not reverted, nor is the shared storage. If the snapshot lacks h, it
// fails with fs.ErrNotExist and changes nothing.
func (l *Lab) Revert(ctx context.Context, name string, h Host) error {
	saved := l.snapshotDir(name, h)
	if _, err := os.Stat(saved); err != nil {
		return fmt.Errorf("no snapshot %q of %s: %w", name, h.Name, err)
	}

	if err := l.halt(ctx, h); err != nil {
		return err
	}
	if err := l.detachDisks(ctx, h); err != nil {
		return err
	}
	return l.loadDisks(ctx, h, saved)
}

// loadDisks gives h, whose disks are not mounted, copies of the images in dir, and mounts them.
func (l *Lab) loadDisks(ctx context.Context, h Host, dir string) error {
	for _, i := range l.images(h) {
		// Ext4 would flush a file that is overwritten in place.
		saved := filepath.Join(dir, filepath.Base(i.file))
		if _, err := run(ctx, "cp", "--reflink=auto", "--remove-destination", saved, i.file); err != nil {
			return err
		}
	}
	return l.mountDisks(ctx, h)
}

// Clone creates the lab cloneName, with copies of the hosts in a snapshot, and a network of its own. They keep their
// names and addresses, and cannot reach the originals, but share their storage and credentials. They are off until
// Start. For router, see Binaries. Remove the clone with Down, before its origin. It fails if that lab exists, and
// leaves nothing behind if it fails later.
func (l *Lab) Clone(ctx context.Context, snapshot, cloneName string, router []string) (*Lab, error) {
	clone, err := create(Config{Name: cloneName, Sites: l.Sites, Bare: l.Bare, FileSystem: l.FileSystem}, l.OriginDir())
	if err != nil {
		return nil, err
	}

	err = l.populateClone(ctx, snapshot, clone)
	if err == nil {
		err = clone.startNetwork(ctx, router)
	}
	if err != nil {
		return nil, errors.Join(err, clone.Down(context.WithoutCancel(ctx), true))
	}
	return clone, nil
}

func (l *Lab) populateClone(ctx context.Context, snapshot string, clone *Lab) error {
	copied := 0
	for _, h := range l.Hosts() {
		saved := l.snapshotDir(snapshot, h)
		if _, err := os.Stat(saved); err != nil {
			continue
		}

		if err := clone.addCopy(ctx, clone.newHost(h.Name, h.DataCenter, h.Address), h, saved); err != nil {
			return err
		}
		copied++
	}

	if copied == 0 {
		return fmt.Errorf("no snapshot %q: %w", snapshot, os.ErrNotExist)
	}
	return nil
}

// Duplicate makes a second machine from a snapshot of h, with another address in the same network. The lab calls that
// of h2 "h2copy", but on its disks it is still h2. It is off until Start, and is not among Hosts. It fails if h has a
// duplicate already, or as SetAddress does.
func (l *Lab) Duplicate(ctx context.Context, snapshot string, h Host, address netip.Addr) (Host, error) {
	saved := l.snapshotDir(snapshot, h)
	if _, err := os.Stat(saved); err != nil {
		return Host{}, fmt.Errorf("no snapshot %q of %s: %w", snapshot, h.Name, err)
	}
	if err := l.checkAddress(address); err != nil {
		return Host{}, err
	}

	duplicate := l.newHost(h.Name+copySuffix, h.DataCenter, address)
	return duplicate, l.addCopy(ctx, duplicate, h, saved)
}

// addCopy creates the directory of the host h, from the images of original in saved.
func (l *Lab) addCopy(ctx context.Context, h, original Host, saved string) error {
	base, err := os.Readlink(original.file("base"))
	if err != nil {
		return err
	}
	if err := h.createDir(base); err != nil {
		return err
	}
	if err := h.saveAddress(); err != nil {
		return err
	}
	return l.loadDisks(ctx, h, saved)
}

// Machines returns Hosts, followed by their duplicates.
func (l *Lab) Machines() []Host {
	all := l.Hosts()
	for _, h := range l.Hosts() {
		duplicate := l.newHost(h.Name+copySuffix, h.DataCenter, h.Address)
		if _, err := os.Stat(duplicate.dir); err == nil {
			all = append(all, duplicate.withSavedAddress())
		}
	}
	return all
}
