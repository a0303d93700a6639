package dev

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/system/process"
)

func quiet(string, ...any) {}

// publicTempDir returns a temporary directory that all users can traverse.
func publicTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "pgctl-test-dev-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

func testPlayground(t *testing.T, hosts int) *Playground {
	t.Helper()
	p, err := Prepare(filepath.Join(publicTempDir(t), "play"), hosts, time.Now(), quiet)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestPrepare(t *testing.T) {
	t.Parallel()
	p := testPlayground(t, 4)
	for i, h := range p.Hosts() {
		c, err := config.Load(h.configFile())
		if err != nil {
			t.Fatal(err)
		}
		if c.Name != fmt.Sprintf("dev-%d", i+1) || c.Cluster.Server != (i < 3) || len(c.Cluster.Servers) != 3 ||
			c.Listen.Raft != h.Address+":7433" || c.DataCenter != []string{"a", "b", "c", "a"}[i] {
			t.Errorf("%+v", c)
		}
		id, err := pki.Load(c.TLS.CA, c.TLS.Cert, c.TLS.Key, time.Now())
		if err != nil || id.Name != h.Name || id.Role.IsHost() != true || (id.Role == pki.Server) != h.Server {
			t.Errorf("%+v %v", id, err)
		}
		if info, err := os.Stat(c.Cluster.GossipKeyFile); err != nil || info.Mode().Perm() != 0o600 {
			t.Error(err)
		}
	}
	if _, err := client.New(p.ClientConfig()); err != nil {
		t.Error(err)
	}
	found, err := contexts.Load(p.ContextFile(), "", true)
	if err != nil || found.CA != p.file("ca.pem") || len(found.Addresses) != 4 {
		t.Errorf("%+v %v", found, err)
	}

	// An existing playground keeps its CA.
	before, _ := os.ReadFile(p.file("ca.pem"))
	if _, err := Prepare(p.Dir, 0, time.Now(), quiet); err != nil {
		t.Error(err)
	}
	if after, _ := os.ReadFile(p.file("ca.pem")); !bytes.Equal(before, after) {
		t.Error("the CA was regenerated")
	}
	// Expired certificates are reissued by the same CA.
	later := time.Now().Add(400 * 24 * time.Hour)
	if _, err := Prepare(p.Dir, 0, later, quiet); err != nil {
		t.Error(err)
	}
	if _, err := pki.Load(p.file("ca.pem"), p.file("dev-1/host.pem"), p.file("dev-1/host-key.pem"), later); err != nil {
		t.Error(err)
	}
	if _, err := Prepare(p.Dir, 3, time.Now(), quiet); model.CodeOf(err) != model.CodeConflict {
		t.Error(err)
	}
	if _, err := p.Host("dev-9"); err == nil || !strings.Contains(err.Error(), "dev-1, dev-2, dev-3, dev-4") {
		t.Error(err)
	}
	if err := p.Remove(); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(p.Dir); model.CodeOf(err) != model.CodeNotFound {
		t.Error(err)
	}
}

func TestUnrelatedDirectoriesAreRefused(t *testing.T) {
	t.Parallel()
	foreign := t.TempDir()
	precious := filepath.Join(foreign, "precious")
	if err := os.WriteFile(precious, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(testPlayground(t, 1).Dir, link); err != nil {
		t.Fatal(err)
	}
	strange := t.TempDir()
	if err := os.WriteFile(filepath.Join(strange, markerFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{
		foreign:  "is not a playground",
		precious: "is not a directory owned by user",
		link:     "is not a directory owned by user",
		strange:  "invalid marker file",
	} {
		if _, err := Prepare(dir, 3, time.Now(), quiet); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", dir, err)
		}
		if err := (&Playground{Dir: dir}).Remove(); err == nil {
			t.Errorf("%s was removed", dir)
		}
	}
	_, err := Prepare(filepath.Join(t.TempDir(), "x"), 10, time.Now(), quiet)
	if model.CodeOf(err) != model.CodeInvalid {
		t.Error(err)
	}
	if _, err := os.Stat(precious); err != nil {
		t.Error(err)
	}
}

func TestPrepareRequiresTraversableDirectory(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("requires root: only root runs PostgreSQL as another user")
	}
	private := filepath.Join(publicTempDir(t), "private")
	if err := os.Mkdir(private, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := Prepare(filepath.Join(private, "play"), 3, time.Now(), quiet)
	if err == nil || !strings.Contains(err.Error(), "cannot access "+private) ||
		!strings.Contains(err.Error(), "chmod o+x") {
		t.Error(err)
	}
}

// fakeDaemon prints its configuration path ($0) and exits on SIGTERM.
var fakeDaemon = []string{"/bin/sh", "-c", `trap 'exit 0' TERM; echo "with $0"; while :; do sleep 0.02; done`}

func TestDaemonStartAndStop(t *testing.T) {
	t.Parallel()
	p := testPlayground(t, 1)
	h := p.Hosts()[0]
	t.Cleanup(func() { _ = h.Kill(context.Background()) })
	if _, running := h.Daemon(); running {
		t.Fatal("runs before it was started")
	}
	if err := h.startDaemon(fakeDaemon); err != nil {
		t.Fatal(err)
	}
	first, running := h.Daemon()
	if err := h.startDaemon(fakeDaemon); err != nil || !running {
		t.Fatal(err, running)
	}
	if again, _ := h.Daemon(); again != first {
		t.Error("a second daemon was started")
	}
	limited, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if !poll(limited, func() bool { return strings.Contains(tail(h.logFile(), 1), "with "+h.configFile()) }) {
		t.Errorf("log: %q", tail(h.logFile(), 5))
	}
	if err := p.Stop(t.Context(), quiet); err != nil {
		t.Fatal(err)
	}
	if first.alive() {
		t.Error("alive after the stop")
	}

	// Simulate PID reuse with the test's own PID, which must not be signaled.
	text := fmt.Appendf(nil, `{"pid":%d,"started":1}`, os.Getpid())
	if err := os.WriteFile(h.pidFile(), text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := h.Kill(t.Context()); err != nil {
		t.Error(err)
	}
}

// startFakePostmaster starts a process named postgres in dir and writes its postmaster.pid.
func startFakePostmaster(t *testing.T, dir string) Process {
	t.Helper()
	sleep, err := os.ReadFile("/bin/sleep")
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(t.TempDir(), "postgres")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(binary, sleep, 0o755); err != nil {
		t.Fatal(err)
	}
	pid, started, err := process.Local{}.Start(t.Context(), binary, []string{"1000"}, nil, dir, binary+".log", nil)
	if err != nil {
		t.Fatal(err)
	}
	id := Process{PID: pid, Started: started}
	t.Cleanup(func() { _ = id.signal(syscall.SIGKILL) })
	pidFile := fmt.Sprintf("%d\n%s\n0\n0\n\n\n\nready\n", id.PID, dir)
	if err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte(pidFile), 0o600); err != nil {
		t.Fatal(err)
	}
	return id
}

func TestKillAndStopTerminateInstances(t *testing.T) {
	t.Parallel()
	p := testPlayground(t, 3)
	one := p.Hosts()[0]
	two := p.Hosts()[1]
	a := startFakePostmaster(t, filepath.Join(one.dataDir(), "instances/shop-1/data"))
	b := startFakePostmaster(t, filepath.Join(two.dataDir(), "instances/shop-2/data"))
	if found, err := one.Postmasters(); err != nil || !slices.Equal(found, []Process{a}) {
		t.Error(found, err)
	}
	if err := one.Kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	if a.alive() || !b.alive() {
		t.Error(a.alive(), b.alive())
	}
	reported := &bytes.Buffer{}
	progress := func(format string, args ...any) { fmt.Fprintf(reported, format+"\n", args...) }
	if err := p.Stop(t.Context(), progress); err != nil || b.alive() {
		t.Error(err, b.alive())
	}
	if reported.String() != "stopping 1 PostgreSQL instances\n" {
		t.Errorf("%q", reported)
	}
}

// A restore runs no program of PostgreSQL while it extracts files.
func TestKillEndsJobs(t *testing.T) {
	t.Parallel()
	host := testPlayground(t, 3).Hosts()[0]
	dir := filepath.Join(host.dataDir(), "instances/shop-1/data.new")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	pid, started, err := process.Local{}.Start(t.Context(), "/bin/sleep", []string{"1000"}, []string{process.JobMarker},
		dir, dir+".log", nil)
	if err != nil {
		t.Fatal(err)
	}
	job := Process{PID: pid, Started: started}
	t.Cleanup(func() { _ = job.signal(syscall.SIGKILL) })

	if err := host.Kill(t.Context()); err != nil || job.alive() {
		t.Errorf("the job is alive: %t (%v)", job.alive(), err)
	}
}

func TestPortInUseErrorNamesProcess(t *testing.T) {
	t.Parallel()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	us := fmt.Sprintf("process %d (", os.Getpid())
	for network, port := range map[string]int{
		"tcp": tcp.Addr().(*net.TCPAddr).Port, "udp": udp.LocalAddr().(*net.UDPAddr).Port,
	} {
		err := portInUseError(network, fmt.Sprintf("127.0.0.1:%d", port), port, io.EOF)
		if !strings.Contains(err.Error(), us) {
			t.Errorf("%s: %v", network, err)
		}
	}
}

func TestInstallContextKeepsUserConfig(t *testing.T) {
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	p := testPlayground(t, 1)
	path := filepath.Join(home, "pgctl/config.toml")
	if found, err := p.InstallContext(); err != nil || !found {
		t.Fatal(found, err)
	}
	if found, err := contexts.Load(path, contextName, true); err != nil || found.Key != p.file("operator-key.pem") {
		t.Error(found, err)
	}
	other := testPlayground(t, 1)
	if err := other.UninstallContext(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Error("another playground's context was removed")
	}
	if err := p.UninstallContext(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("the context was not removed")
	}
	if err := os.WriteFile(path, []byte("current = \"prod\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if found, err := p.InstallContext(); err != nil || found {
		t.Error(found, err)
	}
	if text, _ := os.ReadFile(path); string(text) != "current = \"prod\"\n" {
		t.Errorf("%s", text)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if found, err := p.InstallContext(); err != nil || !found {
		t.Fatal(found, err)
	}
	if _, err := contexts.Add(path, "prod", contexts.Context{Addresses: []string{"10.0.0.1:7432"}}); err != nil {
		t.Fatal(err)
	}
	if found, err := other.InstallContext(); err != nil || found {
		t.Errorf("a configuration with a user's context was overwritten: %v, %v", found, err)
	}

	edit, err := contexts.PlanDelete(path, contextName)
	if err != nil {
		t.Fatal(err)
	}
	if err := edit.Apply(); err != nil {
		t.Fatal(err)
	}
	if found, err := other.InstallContext(); err != nil || found {
		t.Errorf("a configuration with only a user's context was overwritten: %v, %v", found, err)
	}
}

func TestCopyLines(t *testing.T) {
	t.Parallel()
	h := Host{Name: "dev-1", Dir: t.TempDir()}
	path := h.logFile()
	out := &bytes.Buffer{}
	emit := func(line LogLine) error {
		_, err := out.WriteString(line.Host + "  " + line.Text + "\n")
		return err
	}
	if n, err := h.copyLines(0, emit); n != 0 || err != nil {
		t.Error(n, err)
	}
	if err := os.WriteFile(path, []byte("one\ntwo\nhal"), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := h.copyLines(0, emit)
	if err != nil || out.String() != "dev-1  one\ndev-1  two\n" || n != 8 {
		t.Errorf("%q %d %v", out, n, err)
	}
	if n, err := h.copyLines(n, emit); n != 0 || err != nil {
		t.Error(n, err)
	}
	if text := tail(path, 2); text != "two\nhal" {
		t.Errorf("%q", text)
	}
}
