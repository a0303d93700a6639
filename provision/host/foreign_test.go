package host

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestForeignServersAreNotUpgraded(t *testing.T) {
	root := t.TempDir()
	for pid, p := range map[string]struct{ binary, unit, namespace string }{
		"self": {"/usr/bin/pgctl", "ssh", "host"},
		"1":    {"/usr/lib/postgresql/15/bin/postgres", "patroni", "host"},
		"2":    {"/usr/lib/postgresql/16/bin/postgres", "pgctl-postgres@shop-0", "host"},
		"3":    {"/usr/lib/postgresql/17/bin/postgres", "docker", "container"},
		"4":    {"/usr/sbin/pgbouncer", "pgbouncer", "host"},
	} {
		dir := filepath.Join(root, pid)
		err := errors.Join(os.MkdirAll(dir+"/ns", 0o700),
			os.Symlink(p.namespace, dir+"/ns/pid"),
			os.Symlink(p.binary, dir+"/exe"),
			os.WriteFile(dir+"/comm", []byte(filepath.Base(p.binary)+"\n"), 0o600),
			os.WriteFile(dir+"/cgroup", []byte("0::/system.slice/"+p.unit+".service\n"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}

	facts := Facts{Foreign: foreignServers(root)}
	if !slices.Equal(facts.Foreign, []string{"pgbouncer", "postgresql-15"}) {
		t.Errorf("found %v", facts.Foreign)
	}
	for name, refused := range map[string]bool{"postgresql-15": true, "postgresql-16": false, "libpq5": false} {
		facts.Updates = []string{name + " 1 -> 2"}
		if err := facts.CheckUpdates(); (err != nil) != refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
