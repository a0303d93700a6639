package plain

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRoles(t *testing.T) {
	shop := topology{
		cluster: &model.Cluster{Spec: model.ClusterSpec{
			Slots: map[string]model.Slot{"feed": {}},
			Tags:  map[string]model.Tags{"shop-2": {From: "shop-0", Delay: 1}},
		}},
		leadership: model.Leadership{Primary: "b", Rule: model.SyncRule{Acks: 1, Standbys: []model.Incarnation{"a"}}},
		hosts:      map[string]model.Host{"a": {Address: "10.0.0.1"}, "b": {Address: "10.0.0.2"}},
	}
	for n, id := range []model.Incarnation{"a", "b", "c"} {
		i := model.Instance{Name: fmt.Sprint("shop-", n), Host: string(id), Incarnation: id}
		shop.instances = append(shop.instances, i)
	}

	for n, want := range []Role{
		{Upstream: "10.0.0.2", Slot: "pgctl_a", SyncNames: `ANY 1 ("shop-1")`, UnusedSlots: []string{"pgctl_b", "feed"}},
		{SyncNames: `ANY 1 ("shop-0")`, SyncSlots: "pgctl_a", UnusedSlots: []string{"pgctl_c"}},
		{
			Upstream: "10.0.0.1", Slot: "pgctl_c", Delayed: true, SyncNames: `ANY 1 ("shop-0", "shop-1")`,
			UnusedSlots: []string{"pgctl_a", "pgctl_b", "feed"},
		},
	} {
		if got := shop.roleOf(shop.instances[n]); !reflect.DeepEqual(got, want) {
			t.Errorf("shop-%d: got %+v, want %+v", n, got, want)
		}
	}
}

func TestFilesNeedNothingOfPgctl(t *testing.T) {
	r := Request{
		Instance: "shop-1", Dir: Move{"/old", "/new"}, SocketDirs: []string{"/run/postgresql"},
		Role: Role{Upstream: "10.0.0.1"},
	}
	s := config.Settings{
		Major: 17, Open: true, Standby: true, SocketDir: "/run/pgctl", TLS: config.TLS{Cert: "/old/tls/server.crt"},
		SyncNames: config.BlockCommits, TokenRole: "people", Parameters: map[string]string{"wal_recycle": "off"},
		Archive: true, ArchiveCommand: "/usr/bin/pgctl wal push", RestoreCommand: "/usr/bin/pgctl wal get",
	}
	derive := func() (string, error) {
		rendered, err := config.Render(s)
		must(t, err)
		files, err := r.deriveFiles(rendered, &model.ClusterSpec{Parameters: s.Parameters, ArchiveCommand: "own %p"})
		return files[confFile] + files[hbaFile], err
	}

	text, err := derive()
	must(t, err)
	for _, gone := range []string{"/pgctl", "/old", "\npgctl.", " pam ", "verify-ca", config.PlaceholderStandby} {
		if strings.Contains(text, gone) {
			t.Errorf("%q remains in:\n%s", gone, text)
		}
	}
	for _, kept := range []string{"/new/tls/", "'own %p'", "wal_recycle = 'off'", `+"people" ::1/128 reject`} {
		if !strings.Contains(text, kept) {
			t.Errorf("%q is missing in:\n%s", kept, text)
		}
	}

	s.Shortage.RefuseWrites = true
	if _, err := derive(); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("with a full disk: %v", err)
	}
	s.Open = false
	if _, err := derive(); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("closed: %v", err)
	}
}

func TestTablespaceCannotAddToTheUnit(t *testing.T) {
	text := Request{}.service([]string{"/a\nExecStartPre=+evil %h\\"})
	if !strings.Contains(text, `RequiresMountsFor="/a\nExecStartPre=+evil %%h\\"`+"\n") {
		t.Error(text)
	}
}

func TestUnitHasRootUseNoPathOfItsUser(t *testing.T) {
	home := t.TempDir()
	must(t, os.Chmod(home, 0o777))
	must(t, os.Symlink("/run", home+"/link"))
	text := Request{User: "postgres", SocketDirs: []string{"/run/postgresql", home + "/link/a"}}.service(nil)

	asRoot := regexp.MustCompile(`(?m)^Exec\w+=-?\+.*`).FindAllString(text, -1)
	if len(asRoot) != 1 || !strings.Contains(asRoot[0], "/run/postgresql") || !strings.Contains(asRoot[0], "PATH=/usr") {
		t.Errorf("root runs %q", asRoot)
	}
	if !strings.Contains(text, "ExecStartPre=mkdir -p "+home) || !strings.Contains(text, "NoNewPrivileges=yes") {
		t.Error(text)
	}
}

// stoppedPrimary creates the directories of one whose WAL is in a pool.
func stoppedPrimary(t *testing.T) Request {
	root := t.TempDir()
	r := Request{
		DataDir: root,
		Dir:     Move{root + "/instances/shop-0/a", root + "/plain/a"},
		WAL:     Move{root + "/wal/shop-0/a", root + "/plain/a.wal"},
		Files:   map[string]string{confFile: "port = 1"},
	}
	for _, path := range []string{r.Dir.From + "/" + confFile, r.Dir.From + "/repository", r.WAL.From + "/segment"} {
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, nil, 0o600))
	}
	must(t, os.Symlink(r.WAL.From, r.Dir.From+"/pgdata/pg_wal"))
	return r
}

func TestMoveOutContinues(t *testing.T) {
	for done := range 5 {
		r := stoppedPrimary(t)
		before, err := os.Stat(r.WAL.From + "/segment")
		must(t, err)

		halfLink := func() error { return os.Symlink(r.WAL.To, r.pgdata()+"/pg_wal.new") }
		all := func() error { return MoveOut(t.Context(), r) }
		for _, step := range []func() error{r.Dir.do, r.WAL.do, halfLink, all}[:done] {
			must(t, step())
		}
		must(t, all())

		after, err := os.Stat(r.pgdata() + "/pg_wal/segment")
		must(t, err)
		conf, _ := os.ReadFile(filepath.Join(r.Dir.To, confFile))
		left, _ := os.ReadDir(r.Dir.To)
		if !os.SameFile(before, after) || string(conf) != "port = 1" || len(left) != 1 {
			t.Errorf("after %d steps: configuration %q, files %v", done, conf, left)
		}
	}
}

func TestMoveOutRefusesAnotherRole(t *testing.T) {
	r := stoppedPrimary(t)
	r.Role.Upstream = "10.0.0.1"
	if err := MoveOut(t.Context(), r); model.CodeOf(err) != model.CodeConflict || r.files().Exists(r.Dir.To) {
		t.Errorf("a promoted standby was moved: %v", err)
	}
}
