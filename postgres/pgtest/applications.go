package pgtest

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// applicationScripts has the files below /usr/share that create the database of each application.
var applicationScripts = map[string][]string{
	"icinga":    {"icinga2-ido-pgsql/schema/pgsql.sql"},
	"roundcube": {"roundcube/SQL/postgres.initial.sql"},
	"zabbix": {
		"zabbix-server-pgsql/schema.sql.gz", "zabbix-server-pgsql/images.sql.gz", "zabbix-server-pgsql/data.sql.gz",
	},
}

// Application returns the SQL script that installs "icinga", "roundcube" or "zabbix". It skips the test like Real.
func Application(t testing.TB, name string) string {
	t.Helper()
	scripts, known := applicationScripts[name]
	if !known {
		t.Fatalf("unknown application %s", name)
	}

	zcat := exec.Command("zcat", append([]string{"--force"}, scripts...)...)
	zcat.Dir = filepath.Join(Real(t, "applications"), "usr/share")
	return Output(t, zcat) + "\n"
}
