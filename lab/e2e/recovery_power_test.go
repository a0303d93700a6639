package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/lab/harness"
)

// volatileDisk is the data directory of a host, on ext4 in a file. The kernel writes back nothing for 30 s by itself.
type volatileDisk struct{ host, image, dir string }

func mountVolatileDisks(t *testing.T) map[string]volatileDisk {
	disks := map[string]volatileDisk{}
	for _, host := range playgroundHosts {
		image := filepath.Join(t.TempDir(), "ext4")
		runTool(t, "mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", image, "4G")
		disks[host] = volatileDisk{host, image, mountOver(t, host, "data", "-o", "loop", image)}
		runTool(t, "sync", "-f", disks[host].dir)
		mustRun(t, "dev", "start", host)
	}
	waitForHosts(t)
	return disks
}

// cutPower kills the host, and leaves only what has been synced. It may run on any goroutine.
func (d volatileDisk) cutPower(t *testing.T) {
	_, _ = runCLI("", "dev", "kill", d.host) // it may be down already, and umount fails if it is not
	err := dropUnsynced(d.dir)
	if err == nil {
		err = harness.Poll(t.Context(), waitTimeout, "umount", func(context.Context) error { return unix.Unmount(d.dir, 0) })
	}
	if err == nil {
		err = mountAfresh(d.image, d.dir, "defaults")
	}
	if err != nil {
		t.Errorf("the power loss of %s: %v", d.host, err)
	}
}

// mountAfresh mounts an image after dropUnsynced, through a new loop device that ends with the mount. The mount
// namespace of another test may have a copy of the earlier mount. mount -o loop would then reuse that device, and with
// it the file system that fails.
func mountAfresh(image, dir, options string) error {
	const script = `device=$(losetup --find --show "$0"); trap 'losetup -d "$device"' EXIT; mount -o "$2" "$device" "$1"`
	if out, err := exec.Command("sh", "-ec", script, image, dir, options).CombinedOutput(); err != nil {
		return fmt.Errorf("mount %s: %w: %s", image, err, out)
	}
	return nil
}

// dropUnsynced makes all I/O fail on the file system that is mounted on dir, until it is mounted again.
func dropUnsynced(dir string) error {
	const shutdown, noLogFlush = 0x8004587d, 2 // FS_IOC_SHUTDOWN
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush)
}

// cutAllPower returns once the hosts are back.
func cutAllPower(t *testing.T, disks map[string]volatileDisk) {
	for _, d := range disks {
		_, _ = runCLI("", "dev", "kill", d.host) // first, so that none sees another fail
	}
	for _, d := range disks {
		d.cutPower(t)
	}
	for _, d := range disks {
		mustRun(t, "dev", "start", d.host)
	}
	waitForHosts(t)
}

// newVolatileSite is like newDirectorySite. Hosts can lose power, and all do after each restore.
func newVolatileSite(t *testing.T) *backupSite {
	disks := mountVolatileDisks(t)
	site := newDirectorySite(t)
	cutPower := func(r *recoveryRound, host string) (undo func()) {
		disks[host].cutPower(r.t)
		return func() { r.dev("start", host) }
	}
	site.faults = append(site.faults, recoveryFault{"the host loses power", 12, cutPower})
	site.afterRestore = func(r *recoveryRound) {
		r.disarm()
		r.heal()
		r.logf("all hosts lose power")
		cutAllPower(r.t, disks)
		r.disturbed = true
		r.calm()
	}
	return site
}

// The first start of the restored data is a clean one, so PostgreSQL syncs none of its files.
func TestRestoreSurvivesPowerLoss(t *testing.T) {
	rareCase(t, "backup")

	disks := mountVolatileDisks(t)
	s := newBackupStory(t, "volatile", "15", "repository: "+archiveDir(t))
	target := dsn(t, s.name)
	s.insertUpTo(target, 100)
	point := formatTarget(s.commitUpTo(200))
	s.insertUpTo(target, 300)

	for _, flags := range [][]string{nil, {"--use-standby"}} {
		s.mustRestoreInPlace(append(flags, "--to-time", point)...)
		cutAllPower(t, disks)
		waitHealthy(t, s.name, 1)
		waitForResult(t, dsn(t, s.name), countNumbers, "200 up to 200")
		standby := standbysOf(t, s.name)[0].Name
		sockets, port := socketOf(t, s.name, standby)
		waitForResult(t, fmt.Sprintf("host=%s port=%s user=pgctl dbname=app", sockets, port), countNumbers, "200 up to 200")
	}
}
