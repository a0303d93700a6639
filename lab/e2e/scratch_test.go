package e2e

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// mountsEnv is set once the process that starts the tests has a mount namespace of its own.
const mountsEnv = "PGCTL_E2E_MOUNTS"

// scratchOptions describes the file system that each test gets. pgctl derives limits, warnings and forecasts from the
// size and the free space of a disk, so these must depend neither on the machine nor on the other tests. A tmpfs can
// have any size, and takes only the memory that its files use.
const scratchOptions = "size=24g,nr_inodes=3m"

// testsOnDisk count the reads from a disk, so their files cannot be in memory.
var testsOnDisk = []string{"TestSuccessorIsWarm", "TestNewPrimaryCompletesSlowLoad"}

// enterMountNamespace restarts this process in a new mount namespace, whose mounts cannot outlive the run. It returns
// nil if that has happened already, or is not permitted.
func enterMountNamespace() error {
	if os.Getenv(mountsEnv) != "" {
		replaceSharedMemory()
		return nil
	}
	if unshareCommand("--mount", "true").Run() != nil {
		return nil
	}
	c := unshareCommand("--mount", os.Args...)
	return syscall.Exec(c.Path, c.Args, append(os.Environ(), mountsEnv+"=1"))
}

// replaceSharedMemory gives the run a /dev/shm of its own. That of a container is small, and each PostgreSQL that a
// test kills leaves a megabyte there. It does nothing if that would hide files of the run.
func replaceSharedMemory() {
	workDir, _ := os.Getwd()
	for _, path := range []string{os.Args[0], os.TempDir(), workDir} {
		if strings.HasPrefix(path, "/dev/shm/") {
			return
		}
	}
	_ = syscall.Mount("tmpfs", "/dev/shm", "tmpfs", 0, scratchOptions+",mode=1777") // a container may forbid it
}

// unshareCommand returns a command that runs in the new namespace that an option of unshare(1) names.
func unshareCommand(option string, command ...string) *exec.Cmd {
	args := []string{option}
	if os.Getuid() != 0 { // unprivileged users also need a user namespace
		args = append(args, "--map-current-user", "--keep-caps")
	}
	return exec.Command("unshare", append(args, command...)...)
}

// scratchDir creates the directory for the files of a test.
func scratchDir(test string) (dir string, remove func(), err error) {
	parent := ""
	if slices.Contains(testsOnDisk, test) {
		parent = "/var/tmp"
	}
	dir, err = publicTempDir(parent)
	if err != nil {
		return "", nil, err
	}

	if parent == "" && os.Getenv(mountsEnv) != "" {
		// Where mounts are forbidden, TMPDIR must do. scripts/common.sh has checked its room.
		_ = syscall.Mount("tmpfs", dir, "tmpfs", 0, scratchOptions+",mode=755")
	}
	remove = func() {
		_ = syscall.Unmount(dir, syscall.MNT_DETACH)
		_ = os.RemoveAll(dir)
	}
	return dir, remove, nil
}

// publicTempDir creates a directory that the user postgres can reach, in parent or else in TMPDIR.
func publicTempDir(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "pgctl-e2e-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}
