package pgtest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/postgres/control"
)

// templates maps a key to its *template. They last as long as the process, so that none can be stale after a change
// to PostgreSQL or to the code under test, and no other process or user can disturb them.
var templates sync.Map

// template is a data directory that no server has used yet.
type template struct {
	mu      sync.Mutex
	archive *os.File // an unlinked tar file; nil until a test has created the directory
}

// CreateOnce creates the data directory dir. The first call for a key leaves that to create, and later calls copy its
// result, with the same system identifier. The key must therefore name all that create depends on.
func CreateOnce(t testing.TB, key, dir string, create func()) {
	t.Helper()
	entry, _ := templates.LoadOrStore(key, new(template))
	cached := entry.(*template)
	cached.mu.Lock()
	defer cached.mu.Unlock()

	if cached.archive != nil {
		unpack(t, cached.archive, dir)
		return
	}
	create()
	cached.archive = pack(t, dir)
}

func pack(t testing.TB, dir string) *os.File {
	t.Helper()
	archive, err := os.CreateTemp(tempRoot(), "pgctl-template")
	must(t, err)
	defer os.Remove(archive.Name())

	Output(t, exec.Command("tar", "-C", dir, "-cf", archive.Name(), "."))
	return archive
}

func unpack(t testing.TB, archive *os.File, dir string) {
	t.Helper()
	must(t, os.Mkdir(dir, 0o700))
	_, err := archive.Seek(0, io.SeekStart)
	must(t, err)

	tar := exec.Command("tar", "-C", dir, "-xpf", "-") // keeps the owners if root runs it
	tar.Stdin = archive
	Output(t, tar)
}

// InitDB runs the initdb in bin. Unless args say otherwise, the superuser is postgres, every client is trusted, pages
// have checksums and WAL segments have 1 MB.
func InitDB(t testing.TB, bin, dir string, args ...string) {
	t.Helper()
	defaults := []string{
		"--pgdata=" + dir, "--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C", "--data-checksums",
		"--wal-segsize=1", "--no-sync",
	}
	Output(t, Command(t, filepath.Join(bin, "initdb"), append(defaults, args...)...))
}

// Init has the result of i.Init, for an instance whose secrets have been written. Instances that differ in name or
// incarnation get different system identifiers. A test of initdb itself calls i.Init.
func Init(t testing.TB, i *control.Instance, options map[string]string) {
	t.Helper()
	create := func() { must(t, i.Init(t.Context(), options, 0)) }
	exists, err := i.Exists("")
	must(t, err)

	switch {
	case exists:
	case i.WALRoot != "": // a template has no files outside the data directory
		create()
	default:
		key := fmt.Sprintln(i.Version.Bin, i.Cluster, i.Name, i.Incarnation, i.OSUser, i.User, options)
		CreateOnce(t, key, i.PGData(), create)
	}
}
