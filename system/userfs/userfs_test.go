package userfs

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

const (
	tenantID = int(model.FirstOSUser)
	otherID  = tenantID + 1
)

var tenant = As(&syscall.Credential{Uid: uint32(tenantID), Gid: uint32(tenantID)})

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// home returns a directory for a user and its group, with a "file", a "link" to that, and a "public/file" that only the
// mode of the home protects.
func home(t testing.TB, id int) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root to act as other users")
	}

	dir := t.TempDir()
	script := `chmod 755 .. && chmod 770 . && mkdir public && echo secret | tee file >public/file && ln -s file link &&
		cp -P link public && chmod -R a+rwX public && chown -R "$0:$0" .`
	cmd := exec.Command("sh", "-c", script, fmt.Sprint(id))
	cmd.Dir = dir
	must(t, cmd.Run())
	return dir
}

// snapshot returns a text that differs after any change below dir.
func snapshot(t *testing.T, dir string) string {
	t.Helper()
	out, err := exec.Command("find", dir, "-printf", `%p %i %n %U:%G %m %s %C@\n`).Output()
	must(t, err)
	return string(out)
}

func errorOf[T any](_ T, err error) error { return err }

// operations work on a directory that is filled like a home. own is the tenant's home.
func operations(t *testing.T) map[string]func(dir, own string) error {
	return map[string]func(dir, own string) error{
		"ReadFile":    func(dir, _ string) error { return errorOf(tenant.ReadFile(dir + "/file")) },
		"ReadDir":     func(dir, _ string) error { return errorOf(tenant.ReadDir(dir)) },
		"Readlink":    func(dir, _ string) error { return errorOf(tenant.Readlink(dir + "/link")) },
		"Stat":        func(dir, _ string) error { return errorOf(tenant.Stat(dir + "/file")) },
		"Lstat":       func(dir, _ string) error { return errorOf(tenant.Lstat(dir + "/file")) },
		"Usage":       func(dir, _ string) error { return errorOf(tenant.Usage(t.Context(), dir, "")) },
		"OpenFile":    func(dir, _ string) error { return errorOf(tenant.OpenFile(dir+"/file", os.O_RDWR|os.O_TRUNC, 0)) },
		"WriteFile":   func(dir, _ string) error { return tenant.WriteFile(dir+"/file", nil, durable.Options{}) },
		"Mkdir":       func(dir, _ string) error { return tenant.Mkdir(dir + "/new") },
		"Symlink":     func(dir, _ string) error { return tenant.Symlink("file", dir+"/new") },
		"Remove":      func(dir, _ string) error { return tenant.Remove(dir + "/file") },
		"RemoveAll":   func(dir, _ string) error { return tenant.RemoveAll(dir + "/file") },
		"SyncDirs":    func(dir, _ string) error { return tenant.SyncDirs(dir) },
		"Rename from": func(dir, own string) error { return tenant.Rename(dir+"/file", own+"/new") },
		"Rename to":   func(dir, own string) error { return tenant.Rename(own+"/file", dir+"/file") },
		"Link from":   func(dir, own string) error { return tenant.Link(dir+"/file", own+"/new") },
		"Link to":     func(dir, own string) error { return tenant.Link(own+"/file", dir+"/new") },
		"without openat2": func(dir, _ string) error {
			return tenant.do("open", dir, func() error {
				fd, err := openStepwise(dir+"/file", unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
				if err != nil {
					return err
				}
				return unix.Close(fd)
			})
		},
	}
}

func TestLinkToDirectory(t *testing.T) {
	for _, id := range []int{0, otherID} {
		victim := home(t, id)
		before := snapshot(t, victim)
		public, err := os.Open(victim + "/public")
		must(t, err)
		defer public.Close()

		for name, operation := range operations(t) {
			own := home(t, tenantID)
			must(t, os.Symlink(victim, own+"/foreign"))
			must(t, os.Symlink(fmt.Sprint("/proc/self/fd/", public.Fd()), own+"/magic"))
			must(t, os.Symlink(own+"/public", own+"/harmless"))

			for _, link := range []string{"/foreign", "/foreign/public", "/magic"} {
				if err := operation(own+link, own); !errors.Is(err, fs.ErrPermission) && !errors.Is(err, unix.ELOOP) {
					t.Errorf("%s through %s to user %d: %v", name, link, id, err)
				}
			}
			if err := operation(own+"/harmless", own); err != nil {
				t.Errorf("%s through a link to the user's own directory: %v", name, err)
			}
		}

		if after := snapshot(t, victim); after != before {
			t.Errorf("the files of user %d were\n%sand are\n%s", id, before, after)
		}
	}
}

func TestLinkAsLastComponent(t *testing.T) {
	for _, id := range []int{0, otherID} {
		victim := home(t, id)
		before := snapshot(t, victim)

		for name, operation := range operations(t) {
			for _, target := range []string{victim + "/public", victim + "/public/file"} {
				own := home(t, tenantID)
				must(t, os.Remove(own+"/public/file"))
				must(t, tenant.Symlink(target, own+"/public/file"))

				follows := name == "ReadFile" || name == "OpenFile" || name == "Stat" || name == "without openat2"
				if err := operation(own+"/public", own); (err != nil) != follows {
					t.Errorf("%s on a link to %s: %v", name, target, err)
				}
			}
		}

		if after := snapshot(t, victim); after != before {
			t.Errorf("the files of user %d were\n%sand are\n%s", id, before, after)
		}
	}
}

func TestEntryStaysWithItsUser(t *testing.T) {
	own := home(t, tenantID)
	entries, err := tenant.ReadDir(own + "/public")
	must(t, err)

	must(t, tenant.RemoveAll(own+"/public"))
	must(t, tenant.Symlink(home(t, 0), own+"/public"))
	if _, err := entries[0].Info(); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Info after the directory has become a link: %v", err)
	}
}

func TestOwnerAndGroups(t *testing.T) {
	own := home(t, tenantID)
	must(t, tenant.WriteFile(own+"/new", nil, durable.Options{}))
	var stat syscall.Stat_t
	must(t, syscall.Stat(own+"/new", &stat))
	if int(stat.Uid) != tenantID || int(stat.Gid) != tenantID {
		t.Errorf("the new file belongs to %d:%d", stat.Uid, stat.Gid)
	}

	if _, err := Named("no-such-user").ReadFile(own + "/file"); err == nil {
		t.Error("an unknown user has read a file")
	}

	member := As(&syscall.Credential{Uid: uint32(otherID), Gid: uint32(otherID), Groups: []uint32{uint32(tenantID)}})
	must(t, errorOf(member.ReadDir(own)))
}

func TestGive(t *testing.T) {
	own := home(t, tenantID)
	hidden := home(t, 0)
	must(t, os.Chmod(hidden, 0o700))
	must(t, os.Chown(hidden+"/file", tenantID, tenantID))
	must(t, os.Symlink(hidden, own+"/planted"))
	must(t, os.Chown(own+"/public/file", 0, 0))
	before := snapshot(t, hidden)

	to := durable.Owner{UID: otherID, GID: otherID}
	must(t, tenant.Give(own+"/planted", tenantID, to))
	if err := tenant.Give(own+"/planted/public", tenantID, to); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a directory that the user cannot reach: %v", err)
	}
	must(t, Own.Give(own, tenantID, to))

	for path, want := range map[string]int{"/.": otherID, "/file": otherID, "/public/link": otherID, "/public/file": 0} {
		var stat syscall.Stat_t
		must(t, syscall.Lstat(own+path, &stat))
		if int(stat.Uid) != want || int(stat.Gid) != want {
			t.Errorf("%s belongs to %d:%d, want %d", path, stat.Uid, stat.Gid, want)
		}
	}
	if after := snapshot(t, hidden); after != before {
		t.Errorf("root's directory was\n%sand is\n%s", before, after)
	}
}

func TestDial(t *testing.T) {
	path := home(t, tenantID) + "/socket"
	listener, err := net.Listen("unix", path)
	must(t, err)
	defer listener.Close()
	must(t, os.Chmod(path, 0o777))

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := threadState()
	conn, err := tenant.Dial(t.Context(), "unix", path)
	must(t, err)
	defer conn.Close()
	if after := threadState(); after != before {
		t.Errorf("the thread had\n%sand has\n%s", before, after)
	}

	accepted, err := listener.Accept()
	must(t, err)
	defer accepted.Close()
	file, err := accepted.(*net.UnixConn).File()
	must(t, err)
	defer file.Close()
	peer, err := unix.GetsockoptUcred(int(file.Fd()), unix.SOL_SOCKET, unix.SO_PEERCRED)
	must(t, err)
	if int(peer.Uid) != tenantID || int(peer.Gid) != tenantID {
		t.Errorf("the peer is %d:%d", peer.Uid, peer.Gid)
	}

	other := As(&syscall.Credential{Uid: uint32(otherID), Gid: uint32(otherID)})
	if _, err := other.Dial(t.Context(), "unix", path); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a socket that the user cannot reach: %v", err)
	}
}

// threadState returns the IDs and capabilities of the calling thread.
func threadState() (state string) {
	status, _ := os.ReadFile("/proc/thread-self/status")
	for line := range strings.Lines(string(status)) {
		switch name, _, _ := strings.Cut(line, ":"); name {
		case "Uid", "Gid", "Groups", "CapEff":
			state += line
		}
	}
	return state
}

func TestBlockedCallAffectsNoOther(t *testing.T) {
	own := home(t, tenantID)
	want := threadState()
	member := As(&syscall.Credential{Uid: uint32(tenantID), Gid: uint32(tenantID), Groups: []uint32{uint32(otherID)}})

	entered := make(chan string)
	release := make(chan struct{})
	var calls sync.WaitGroup
	defer calls.Wait()
	defer close(release)

	for range 20 {
		calls.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			defer func() {
				_ = recover()
				if got := threadState(); got != want {
					t.Errorf("after a panic, the thread has\n%swant\n%s", got, want)
				}
			}()
			entered <- fmt.Sprint(member.do("block", own, func() error {
				entered <- threadState()
				<-release
				panic("in a call")
			}))
		})

		if got := <-entered; !strings.Contains(got, fmt.Sprint("Groups:\t", otherID)) {
			t.Errorf("inside a call: %s", got)
		}
		if got := threadState(); got != want {
			t.Errorf("another thread has\n%swant\n%s", got, want)
		}
		must(t, errorOf(tenant.ReadFile(own+"/file")))
	}
}

func TestIneffectiveSwitchIsRefused(t *testing.T) {
	const noSetuidFixup = 1 << 2 // from linux/securebits.h
	victim := home(t, 0)

	invalid := As(&syscall.Credential{Uid: ^uint32(0), Gid: uint32(tenantID)})
	if _, err := invalid.ReadFile(victim + "/file"); err == nil {
		t.Error("a file was read although setfsuid had no effect")
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	must(t, unix.Prctl(unix.PR_SET_SECUREBITS, noSetuidFixup, 0, 0, 0))
	if _, err := tenant.ReadFile(victim + "/file"); err == nil {
		t.Error("a file was read with the capabilities of root")
	}
	must(t, unix.Prctl(unix.PR_SET_SECUREBITS, 0, 0, 0, 0))
}

func TestThreadThatCannotBeRestoredDies(t *testing.T) {
	const inChild = "PGCTL_TEST_USERFS_CHILD"
	if os.Getenv(inChild) != "" {
		_ = tenant.do("drop", "", func() error {
			var none [2]unix.CapUserData
			return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
		})
		return
	}

	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Dir = home(t, 0)
	cmd.Env = []string{inChild + "=1"}
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "cannot restore") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestExistsWithoutDescriptors(t *testing.T) {
	own := home(t, tenantID)
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))

	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	exists := tenant.Exists(own + "/file")
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))

	if !exists {
		t.Error("the file seems to be missing")
	}
}

func BenchmarkStat(b *testing.B) {
	path := filepath.Join(home(b, tenantID), "file")
	for name, files := range map[string]Files{"own": Own, "tenant": tenant} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				must(b, errorOf(files.Stat(path)))
			}
		})
	}
}

func TestPinRealPath(t *testing.T) {
	root := t.TempDir()
	must(t, errors.Join(os.Mkdir(root+"/15", 0o700), os.Mkdir(root+"/other", 0o700)))

	must(t, PinRealPath(root+"/15/main", func(pinned string) error {
		return errors.Join(os.Rename(root+"/15", root+"/moved"), os.Symlink("other", root+"/15"), os.Mkdir(pinned, 0o700))
	}))
	if !Own.Exists(root + "/moved/main") {
		t.Error("a link has redirected the pinned name")
	}
	if PinRealPath(root+"/15/main", func(string) error { return nil }) == nil {
		t.Error("a path through a link was accepted")
	}
}
