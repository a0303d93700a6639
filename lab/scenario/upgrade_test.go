package scenario_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// TestMajorUpgradeInSandbox upgrades a cluster that has its own OS user under systemd, and rolls it back: first with
// pg_upgrade, and then online. It runs with PGCTL_LAB=all or PGCTL_LAB=upgrade.
func TestMajorUpgradeInSandbox(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "upgrade" {
		requireFullLab(t)
	}
	requireLab(t)
	// Not the hosts' own 15: its minor release may be too new for that of 18.
	prefixes := map[string]string{"16": prefixOf(t, "16"), "18": prefixOf(t, "18")}
	t.Parallel() // not sensitive to timing
	o := newOverloadOn(t, hosts.Config{Name: labName("pgctl-major"), Sites: []int{3}})
	l := tenants{o, o.lab.Hosts()[0]}
	l.shell(l.host, "mkdir -m 1777 "+sharedRepository)
	for major, prefix := range prefixes {
		l.must(exec.Command("cp", "-a", prefix, o.lab.SharedDir()+"/"+major).Run())
		for _, h := range o.lab.Hosts() {
			l.shell(h, linkVersionScript(major, prefix))
		}
	}
	for _, h := range o.lab.Hosts() {
		l.shell(h, "systemctl restart pgctl")
	}
	l.poll("the hosts to report the versions", func(ctx context.Context) error {
		all, err := l.api.Hosts(ctx, client.ReadOptions{})
		for _, h := range all.Hosts {
			if len(h.Postgres) < 1+len(prefixes) {
				err = fmt.Errorf("%s lacks one", h.Name)
			}
		}
		return err
	})
	l.isolate(true)
	text := strings.NewReplacer("Instances: 1", "Instances: 3", `"15"`, `"16"`).
		Replace(fmt.Sprintf(tenantManifest, "bank", "", model.Quorum))
	l.pgctl(text, "apply", "-f", "-")
	// check commits on the primary, and then reads the version and the rows.
	check := func(want string) {
		t.Helper()
		l.poll("PostgreSQL "+want, func(context.Context) (err error) {
			for _, l.host = range o.lab.Hosts() {
				var out string
				out, err = l.psql("bank", "create table if not exists gold as select 42 as bars", "analyze gold",
					"select split_part(current_setting('server_version'), '.', 1) || ' ' || bars from gold")
				if err == nil && strings.HasSuffix(out, want) {
					return nil
				}
				err = fmt.Errorf("%s: %v", out, err)
			}
			return err
		})
	}
	check("16 42")
	l.sql("bank", "update gold set bars = 43")

	l.pgctl(strings.Replace(text, `"16"`, `"18"`, 1), "apply", "-f", "-", "--yes")
	check("18 43")
	if u, user := l.cluster("bank").Status.Upgrade, l.sql("bank", "create temp table id (name text)",
		"copy id from program 'id -un'", "table id"); !u.In(model.UpgradeCompleted) || !u.Link ||
		user != l.cluster("bank").Status.OSUser.Name() {
		t.Errorf("PostgreSQL runs as %s after %+v", user, u)
	}
	events, err := l.api.Events(t.Context(), "bank", 0)
	l.must(err)
	if !slices.ContainsFunc(events.Events, func(e model.Event) bool { return e.Kind == model.EventUpgradeLinked }) {
		t.Errorf("no standby has linked its files: %+v", events.Events)
	}
	l.sql("bank", "update gold set bars = 44")
	l.pgctl("", "upgrade", "rollback", "bank", "--confirm", "bank")
	check("16 43")

	text = strings.NewReplacer(`"16"`, `"18"`, "pgctl: {", "pgctl: {upgrade: {method: logical}, ").Replace(text)
	if out, err := l.tryPgctl(text, "apply", "-f", "-", "--yes"); exitCode(err) != exitPending {
		t.Fatalf("the upgrade does not await its cutover: %v\n%s", err, out)
	}
	l.pgctl("", "upgrade", "cutover", "bank", "--yes")
	check("18 43")
	l.sql("bank", "update gold set bars = 45")
	l.pgctl("", "upgrade", "rollback", "bank", "--confirm", "bank")
	check("16 45")
}

// linkVersionScript installs on a host a major version from the shared directory. Its programs know their prefix.
func linkVersionScript(major, prefix string) string {
	return fmt.Sprintf("mkdir -p %s && ln -s %s/%s %s && ln -s %[4]s /usr/lib/postgresql/%[3]s",
		filepath.Dir(prefix), hosts.SharedMount, major, prefix)
}

// prefixOf returns the directory in which PGCTL_TEST_POSTGRES has a self-contained major version, or skips the test.
func prefixOf(t *testing.T, major string) string {
	for _, bin := range filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES")) {
		output, _ := exec.Command(bin+"/postgres", "--version").Output() // skipped if it fails
		if strings.Contains(string(output), ") "+major+".") && !strings.HasPrefix(bin, "/usr/") {
			return filepath.Dir(bin)
		}
	}
	t.Skipf("requires the PostgreSQL %s of scripts/install-test-deps in PGCTL_TEST_POSTGRES", major)
	return ""
}
