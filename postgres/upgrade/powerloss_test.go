package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// The last run of the new server by pg_upgrade has fsync=off, and changes the control file.
func TestConvertedDataSurvivesPowerLoss(t *testing.T) {
	testscope.RareCase(t)
	s := start15(t)
	s.Stop()
	disk, losePower := mountDisk(t)

	request, err := json.Marshal(Request{
		Action: Convert, OldBin: s.Version.Bin, NewBin: pgtest.Newest(t).Bin, Superuser: s.Superuser, OldData: s.Data,
		Prepared: filepath.Join(disk, "missing"),
	})
	must(t, err)
	child := pgtest.Command(t, "/proc/self/exe")
	child.Env = append(child.Env, requestVariable+"="+string(request))
	child.Dir = filepath.Join(disk, "pgdata")
	must(t, os.Mkdir(child.Dir, 0o700))
	pgtest.Chown(t, child.Dir)

	var result outcome
	must(t, json.Unmarshal([]byte(pgtest.Output(t, child)), &result))
	if result.Error != "" {
		t.Fatal(result.Error)
	}

	before, err := os.ReadFile(filepath.Join(child.Dir, pgdata.ControlFile))
	must(t, err)
	losePower()
	after, err := os.ReadFile(filepath.Join(child.Dir, pgdata.ControlFile))
	must(t, err)
	if !bytes.Equal(before, after) {
		t.Error("the power loss has changed the control file")
	}
}

// mountDisk mounts a new XFS file system at dir. losePower discards its unsynced writes.
func mountDisk(t *testing.T) (dir string, losePower func()) {
	t.Helper()
	dir = pgtest.TempDir(t)
	image := filepath.Join(t.TempDir(), "disk.img")
	run := func(script string) error {
		out, err := exec.Command("sh", "-ec", script, image, dir).CombinedOutput()
		if err != nil {
			return errors.Join(err, errors.New(string(out)))
		}
		return nil
	}

	if err := run(`truncate -s 8G "$0"; mkfs.xfs -q "$0"; mount -o loop "$0" "$1"`); err != nil {
		t.Skipf("needs root, loop devices and XFS: %v", err)
	}
	t.Cleanup(func() { must(t, run(`umount "$1"`)) })

	// A new mount point ends the copies of the mount in other namespaces.
	const cycle = `xfs_io -x -c shutdown "$1"; umount "$1"; rmdir "$1"; mkdir "$1"; mount -o loop "$0" "$1"`
	return dir, func() { must(t, run(cycle)) }
}
