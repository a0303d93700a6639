package facts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// waitTimeout bounds the wait for an expected event. It is generous, to allow for loaded machines.
const waitTimeout = 60 * time.Second

// quietPeriod is how long a test watches for an event that must not occur. Too short a period can cause a
// false pass, but never a false failure.
const quietPeriod = 250 * time.Millisecond

func TestMain(m *testing.M) {
	status := m.Run()
	templates.remove()
	results.print(os.Stdout)
	os.Exit(status)
}

// installed returns the versions found on this machine and in PGCTL_TEST_POSTGRES, oldest first.
var installed = sync.OnceValue(func() []model.PostgresVersion {
	globs := append(filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES")), control.BinDirs...)
	return control.Discover(context.Background(), globs)
})

// lab is the environment of one test on one PostgreSQL version. Its instances stop when the test ends.
type lab struct {
	*testing.T
	major     int
	bin       string
	dir       string
	instances []*instance
	outcome   *row
	version   string
}

// testFact runs experiment on every installed version and records the outcomes in the results table.
func testFact(t *testing.T, fact string, experiment func(*lab)) {
	t.Helper()
	if len(installed()) == 0 {
		t.Fatal("no PostgreSQL from 15 on is installed")
	}
	r := results.rowFor(fact)
	t.Parallel()
	for _, v := range installed() {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			l := &lab{T: t, major: v.Major, version: v.Version, bin: v.Bin, outcome: r, dir: tempDir(t)}
			t.Cleanup(func() {
				l.close()
				r.finish(v.Version, t)
			})
			experiment(l)
		})
	}
}

func tempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(fastTempDir(), "facts")
	if err == nil {
		err = chownPostgres(dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// fastTempDir returns /dev/shm if it has enough space, to avoid the cost of fsync, and "" otherwise.
func fastTempDir() string {
	const memory, room = "/dev/shm", 4 << 30
	var fs syscall.Statfs_t
	if err := syscall.Statfs(memory, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < room {
		return ""
	}
	return memory
}

// credential returns the user postgres if the tests run as root, which PostgreSQL refuses, and nil otherwise.
var credential = sync.OnceValues(func() (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err1 != nil || err2 != nil {
		return nil, fmt.Errorf("user postgres has invalid uid %s or gid %s", u.Uid, u.Gid)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
})

// chownPostgres hands path over to the user that runs PostgreSQL.
func chownPostgres(path string) error {
	c, err := credential()
	if err != nil || c == nil {
		return err
	}
	if err := os.Chmod(path, 0o755); err != nil {
		return err
	}
	return os.Chown(path, int(c.Uid), int(c.Gid))
}

// run runs a binary as the PostgreSQL user and returns its combined output.
func run(ctx context.Context, binary string, args ...string) (string, error) {
	c, err := credential()
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: c, Pdeathsig: syscall.SIGKILL}
	cmd.Env = append(os.Environ(), "LC_ALL=C", "PGCONNECT_TIMEOUT=10")
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %v: %w\n%s", binary, args, err, out)
	}
	return string(out), err
}

func (l *lab) run(binary string, args ...string) string {
	l.Helper()
	out, err := run(l.Context(), binary, args...)
	l.must(err)
	return out
}

// tool returns the path of an optional PostgreSQL binary, or skips the test if it is missing.
func (l *lab) tool(name string) string {
	l.Helper()
	path := filepath.Join(l.bin, name)
	if _, err := os.Stat(path); err != nil {
		l.unsupported("no " + name)
	}
	return path
}

// unsupported skips the test on a version that lacks the feature.
func (l *lab) unsupported(reason string) {
	l.Helper()
	l.outcome.record(l.version, "-", reason)
	l.Skipf("not possible with PostgreSQL %s: %s", l.version, reason)
}

// differs records that this version deviates from the fact. The caller asserts the deviating behavior.
func (l *lab) differs(what string) { l.outcome.record(l.version, "differs", what) }

// measured adds an informational measurement to the results table.
func (l *lab) measured(format string, args ...any) {
	l.outcome.record(l.version, "", fmt.Sprintf(format, args...))
}

// glob returns the paths in dir that match pattern.
func glob(l *lab, dir, pattern string) []string {
	l.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	l.must(err)
	return found
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// eventually polls until the condition holds, and fails the test after waitTimeout.
func (l *lab) eventually(what string, holds func() bool) {
	l.Helper()
	pause := 2 * time.Millisecond
	for begin := time.Now(); !holds(); pause = min(pause*3/2, 25*time.Millisecond) {
		if time.Since(begin) > waitTimeout {
			l.Fatalf("timed out waiting for: %s", what)
		}
		time.Sleep(pause)
	}
}

// consistently fails the test unless the condition holds throughout quietPeriod.
func (l *lab) consistently(what string, holds func() bool) {
	l.Helper()
	for begin := time.Now(); time.Since(begin) < quietPeriod; time.Sleep(10 * time.Millisecond) {
		if !holds() {
			l.Fatalf("condition no longer holds: %s", what)
		}
	}
}

func equal[V comparable](l *lab, what string, got, want V) {
	l.Helper()
	if got != want {
		l.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// close stops all instances and prints their logs if the test failed.
func (l *lab) close() {
	for _, s := range l.instances {
		s.discard()
		if l.Failed() {
			l.Logf("%s:\n%s", s.name, s.log())
		}
	}
}
