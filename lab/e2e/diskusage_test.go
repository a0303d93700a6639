package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
)

func TestDiskUsage(t *testing.T) {
	mainPath(t, "hosts")

	const name = "measured"
	apply(t, manifest(name, 1))
	waitHealthy(t, name, 0)
	sockets, port := socketOf(t, name, name+"-0")
	dsn := "host=" + sockets + " port=" + port + " user=pgctl dbname=app"
	waitForResult(t, dsn, "select current_setting('temp_file_limit') <> '-1'", "true")

	const sort = "select count(*) from (select 'hunter2' || g from generate_series(1, 1000000) g order by 1 offset 0) x"
	if _, err := queryText(t, dsn+" options='-c temp_file_limit=1MB -c work_mem=64kB'", sort); err == nil {
		t.Fatal("the sort has succeeded")
	}
	eventually(t, "an event names the query", func() (bool, string) {
		out := mustRun(t, "events", name)
		if strings.Contains(out, "hunter2") {
			t.Fatalf("an event has a constant: %s", out)
		}
		return containsAll(out, []string{`role "pgctl" in database "app"`, "temp_file_limit", "select ? || g"}), out
	})

	execAt(t, dsn, "do $$ begin for n in 1..7000 loop raise log '%', repeat('x', 10000); end loop; end $$")
	waitForResult(t, dsn, "select size < 64 << 20 from pg_stat_file('../log/postgresql.log')", "true")

	eventually(t, "the status has the disk", func() (bool, string) {
		disks := getJSON[api.StatusResponse](t, "status", name).Disks
		isForeign := func(u model.DiskUse) bool { return u.Kind == model.UseForeign }
		return len(disks) == 1 && slices.ContainsFunc(disks[0].Usage.Uses, isForeign), toJSON(disks)
	})
	stranger := createToken(t, "disk-stranger", "--team", "strangers")
	out := mustRun(t, "host", "list", "-o", "json", "--token-file", stranger)
	if !strings.Contains(out, "freeInodes") || strings.Contains(out, name) {
		t.Errorf("another team sees: %s", out)
	}

	t.Run("console", func(t *testing.T) {
		c := console{browser.Start(t), t}
		c.Open(startCLI(t, "ui", name, "--no-browser")())
		c.Await(`find(".usage", "Disk: ")?.querySelector(".meter.info")`)
		c.Screenshot("disk-of-instance")
		c.visit("/hosts")
		c.Await(`find("td", "Files that are not pgctl's")`)
		c.Screenshot("disks-of-hosts")
	})
}
