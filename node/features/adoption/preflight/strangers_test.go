package preflight

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

var stranger = foreign.User{
	Credential: &syscall.Credential{Uid: uint32(model.FirstOSUser), Gid: uint32(model.FirstOSUser)},
}

func needRoot(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to act as other users")
	}
}

// poseAs starts a process of user that has the name of program and the configuration of a Patroni at api. The
// patronictl beside it writes to the file "ran" in the returned directory.
func poseAs(t *testing.T, user foreign.User, program, api string) (dir string) {
	dir = pgtest.TempDir(t)
	write(t, dir+"/p.yml", "{scope: old, name: db1, postgresql: {data_dir: .}, restapi: {listen: '"+api+"'}}")
	write(t, dir+"/PG_VERSION", "15\n")
	write(t, dir+"/patronictl", "#!/bin/sh\n{ id -u; grep NoNewPrivs /proc/self/status; } >ran\n")
	pgtest.Output(t, exec.Command("chmod", "+x", dir+"/patronictl"))
	pgtest.Output(t, exec.Command("chown", "-R", fmt.Sprint(user.ID()), dir))

	cmd := exec.CommandContext(t.Context(), "tail", "-f", "p.yml")
	cmd.Args[0] = "./" + program
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user.Credential}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })

	eventually.True(t, "it has its name", func() bool {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", cmd.Process.Pid))
		return strings.HasPrefix(string(line), cmd.Args[0])
	})
	return dir
}

func TestProcessesOfOtherUsersAreIgnored(t *testing.T) {
	needRoot(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer server.Close()
	api := server.Listener.Addr().String()

	theirs := poseAs(t, stranger, "patroni", api)
	for _, target := range []target{{API: api}, {DataDir: theirs}} {
		_, err := examine(t.Context(), jobRequest{Target: target, User: postgres(t)})
		if !strings.Contains(fmt.Sprint(err), "postgres_user") {
			t.Errorf("%+v: got %v, want a refusal that names postgres_user", target, err)
		}
	}

	poseAs(t, stranger, "confd", api)
	ours := poseAs(t, postgres(t), "patroni", api)
	f, err := examine(t.Context(), jobRequest{Target: target{API: api}, User: postgres(t)})
	if err != nil || f.Directory.Path != ours || !mentions(f.Strangers, "confd") {
		t.Errorf("beside a stranger with the same address: %v, %+v", err, f)
	}

	if ran, _ := os.ReadFile(ours + "/ran"); string(ran) != fmt.Sprintf("%d\nNoNewPrivs:\t1\n", postgres(t).ID()) {
		t.Errorf("patronictl has run as %q", ran)
	}
	if ran, err := os.ReadFile(theirs + "/ran"); err == nil {
		t.Errorf("the stranger's patronictl has run as %q", ran)
	}
}

// The host's user names a link to the server of another.
func TestPlantedLinks(t *testing.T) {
	needRoot(t)
	s := pgtest.Start(t, pgtest.Options{})
	link := filepath.Join(pgtest.TempDir(t), "main")
	if err := os.Symlink(s.Data, link); err != nil {
		t.Fatal(err)
	}

	if f, err := examine(t.Context(), jobRequest{Target: target{DataDir: link}, User: stranger}); err == nil {
		t.Errorf("the dry run has found %+v", f)
	}

	examiner := New(feature.Env{Postgres: feature.Postgres{
		Credential: func(model.OSUser) (*syscall.Credential, error) { return stranger.Credential, nil },
	}})
	_, err := examiner.recoverHere(t.Context(), "", recoverRequest{Directory: directory{Path: link}})
	if model.CodeOf(err) != model.CodeRefused {
		t.Errorf("the recovery: %v", err)
	}
}

// Root would create it for the server's user.
func TestUnusableSocketDirectoryIsLeftOut(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{})
	second := filepath.Join(s.Dir, "second")
	pgtest.Output(t, pgtest.Command(t, "mkdir", second))
	s.Stop()
	pgtest.Output(t, s.Command("pg_ctl", "start", "-D", s.Data, "-l", s.Dir+"/second.log",
		"-o", fmt.Sprintf("-h '' -p %d -k %s,%s", s.Port, s.Dir, second)))
	defer func() { _ = s.Command("pg_ctl", "stop", "-D", s.Data, "-m", "immediate").Run() }()
	pgtest.Output(t, pgtest.Command(t, "rm", "-r", second))

	_, got := checkDirectory(t, s, s.Data)
	if dirs := got.Cluster.Spec.SocketDirs; len(dirs) != 1 || !mentions(got.Plan.Warnings, second) {
		t.Errorf("got the directories %q, and the warnings %q", dirs, got.Plan.Warnings)
	}
}
