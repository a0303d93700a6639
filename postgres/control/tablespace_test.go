package control

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/system/userfs"
)

// Any client can write to the log by raising an error. A directory named postmaster.pid would prevent every
// start.
func TestCreateTablespaceDirRejectsForgedLog(t *testing.T) {
	options := Options{Data: t.TempDir(), SocketDir: t.TempDir(), Name: "shop-0", Incarnation: "abcdefgh"}
	i := newInstance(&Handle{Options: options})
	other := t.TempDir()
	if err := errors.Join(os.MkdirAll(filepath.Dir(i.ServerLog()), 0o700), os.Mkdir(i.PGData(), 0o700),
		os.Symlink(i.PGData(), other+"/link")); err != nil {
		t.Fatal(err)
	}
	const ended = "[1] LOG:  startup process (PID 7) exited with exit code 1\n"
	for _, c := range []struct {
		dir, then string
		made      bool
	}{
		{other + "/space", ended, true},
		{other + "/verbose", "[1] LOG:  00000: startup process (PID 7) exited with exit code 1\n", true},
		{other + "/raised", "", false},
		{i.file("postmaster.pid"), ended, false},
		{other + "/link/backup_label", ended, false},
		{i.SocketDir + "/guard", ended, false},
	} {
		log := `[7] FATAL:  directory "` + c.dir + "\" does not exist\n" +
			"[7] HINT:  Create this directory for the tablespace before restarting the server.\n"
		if err := os.WriteFile(i.ServerLog(), []byte(log+c.then), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := i.CreateTablespaceDir(t.Context()); userfs.Own.Exists(c.dir) != c.made {
			t.Errorf("%s exists = %t (%v)", c.dir, !c.made, err)
		}
	}
}

// A failed restore must free the location of a tablespace that it has replayed, unless another instance uses it.
func TestFailedRestoreRemovesReplayedTablespace(t *testing.T) {
	i := newInstance(&Handle{Options: Options{Data: t.TempDir(), Name: "shop-0", Incarnation: "abcdefgh"}})
	own := t.TempDir()
	shared := t.TempDir()
	links := filepath.Join(i.stagingDir(), "pg_tblspc")
	other := filepath.Join(i.Data, "instances/shop-0/bbbbbbbb.replaced/pgdata/pg_tblspc")
	if err := errors.Join(os.MkdirAll(links, 0o700), os.MkdirAll(other, 0o700),
		os.Mkdir(own+"/PG_15_1", 0o700), os.Mkdir(shared+"/PG_15_1", 0o700),
		os.Symlink(own, links+"/1"), os.Symlink(shared, links+"/2"), os.Symlink(shared, other+"/2"),
		os.WriteFile(i.stagingDir()+"/PG_VERSION", []byte("15\n"), 0o600),
		os.WriteFile(i.stagingDir()+"/recovery.signal", nil, 0o600),
		i.removeRestoredTablespaces(t.Context())); err != nil {
		t.Fatal(err)
	}
	if userfs.Own.Exists(own+"/PG_15_1") || !userfs.Own.Exists(own) || !userfs.Own.Exists(shared+"/PG_15_1") {
		t.Errorf("the replayed tablespace exists = %t, its location = %t, the shared one = %t",
			userfs.Own.Exists(own+"/PG_15_1"), userfs.Own.Exists(own), userfs.Own.Exists(shared+"/PG_15_1"))
	}
}
