// Package pgtest provides real PostgreSQL servers to tests.
//
// Start runs a server that pgctl does not manage. Init creates the data directory of an instance that the code under
// test starts itself. Both copy the result of an earlier initdb where they can. Every function fails the test on error.
//
// PostgreSQL refuses to run as root, so its OS user is postgres in tests that root runs, and else the current user.
package pgtest

import (
	"context"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

var discover = sync.OnceValue(func() []model.PostgresVersion {
	globs := append(filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES")), control.BinDirs...)
	return control.Discover(context.Background(), globs)
})

// Installed returns the distribution's versions and those whose bin directories PGCTL_TEST_POSTGRES lists, one for each
// major version and the oldest first. It skips the test under -short, and fails it if there is none.
func Installed(t testing.TB) []model.PostgresVersion {
	t.Helper()
	testscope.NeedsServer(t)
	if len(discover()) == 0 {
		t.Fatal("no supported PostgreSQL is installed; run scripts/install-postgres, or use go test -short")
	}
	return slices.Clone(discover())
}

// Versions returns the versions on which to repeat a test: Installed in a thorough run, and else only the newest.
// The tests that need a single version cover the oldest.
func Versions(t testing.TB) []model.PostgresVersion {
	t.Helper()
	if testscope.Thorough() {
		return Installed(t)
	}
	return []model.PostgresVersion{Newest(t)}
}

// Oldest returns the first of Installed.
func Oldest(t testing.TB) model.PostgresVersion {
	t.Helper()
	return Installed(t)[0]
}

// Newest returns the last of Installed.
func Newest(t testing.TB) model.PostgresVersion {
	t.Helper()
	all := Installed(t)
	return all[len(all)-1]
}

// NewestSince returns Newest, and skips the test if that is older than the given major version. Debian 12 has only 15.
func NewestSince(t testing.TB, major int) model.PostgresVersion {
	t.Helper()
	newest := Newest(t)
	if newest.Major < major {
		t.Skipf("requires PostgreSQL %d or later", major)
	}
	return newest
}

// TempDir returns a directory that all users can read, and removes it when the test ends. Its path is short enough for
// a Unix socket. It is in memory if there is room, which makes fsync free.
func TempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(tempRoot(), "pgctl")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	return dir
}

func tempRoot() string {
	const memory, room = "/dev/shm", 4 << 30
	var fs syscall.Statfs_t
	if err := syscall.Statfs(memory, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < room {
		return os.TempDir()
	}
	return memory
}

// Chown hands path over to PostgreSQL's OS user.
func Chown(t testing.TB, path string) {
	t.Helper()
	if c := Credential(t); c != nil {
		must(t, os.Chown(path, int(c.Uid), int(c.Gid)))
	}
}

// Command returns a command that runs as PostgreSQL's OS user, and gets SIGQUIT if the test process dies.
func Command(t testing.TB, path string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), "LC_ALL=C", "PGCLIENTENCODING=UTF8", "PGCONNECT_TIMEOUT=60")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: Credential(t), Pdeathsig: syscall.SIGQUIT}
	return cmd
}

// Output runs cmd and returns its standard output and error, without the space around them.
func Output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Credential returns PostgreSQL's OS user, or nil if that is the current user.
func Credential(t testing.TB) *syscall.Credential {
	t.Helper()
	if os.Getuid() != 0 {
		return nil
	}

	owner, err := user.Lookup("postgres")
	must(t, err)
	uid, err := strconv.ParseUint(owner.Uid, 10, 32)
	must(t, err)
	gid, err := strconv.ParseUint(owner.Gid, 10, 32)
	must(t, err)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
