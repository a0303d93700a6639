package scenario_test

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/postgres/config"
)

// TestMinorUpgrade upgrades to a release that restricts output plugins. One cluster has a slot with a plugin of its
// own; the other waits for its maintenance window, and then restarts while the Raft leader changes.
func TestMinorUpgrade(t *testing.T) {
	requireFullLab(t)
	older := downloadOlderPostgres(t)
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-minor"), Sites: []int{2, 1}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	onAll := func(command string) string {
		return w.shell("h1", command) + w.shell("h2", command) + w.shell("h3", command)
	}
	if err := exec.Command("cp", older, filepath.Join(lab.SharedDir(), "older.deb")).Run(); err != nil {
		t.Fatal(err)
	}
	onAll("dpkg --force-unsafe-io -i " + hosts.SharedMount + "/older.deb && cd /usr/lib/postgresql/15/lib && " +
		"cp test_decoding.so own_plugin.so")
	const version = "dpkg-query -W -f '${Version}' postgresql-15"
	before := w.shell("h1", version)
	list, _, _ := strings.Cut(hostList(), "  - {name: h4")
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", list))
	feed := strings.Replace(manifest("feed"), "Instances: 3", "Instances: 1", 1)
	feed += "    parameters:\n      wal_level: logical\n"
	opens := time.Now().UTC().Add(6 * time.Hour).Format("15:04")
	shop := manifest("shop") + "  maintenanceWindows: ['" + opens + "-" + opens + "']\n"
	w.mustRun("apply", "-f", w.write("both.yaml", feed+"---\n"+shop))
	inFeed := func(sql string) string { // only one host has the cluster, which got the first port
		return onAll("psql -XAt -h /run/pgctl -p 5432 -U pgctl postgres -c \"" + sql + "\" 2>&1 || true")
	}
	inFeed("select pg_create_logical_replication_slot('cdc', 'own_plugin')")
	inFeed("create table public.sold as select 1")
	onAll(w.packNewer("postgresql-15", filepath.Join(lab.SharedDir(), "newer")))

	ssh := []string{"--yes", "--ssh-config", filepath.Join(w.home, "ssh-config")}
	out, err := w.run(append([]string{"upgrade", "minor"}, ssh...)...)
	if err == nil || !strings.Contains(out, `feed: slot cdc uses "own_plugin"`) || w.shell("h1", version) != before {
		t.Fatalf("the upgrade was not refused before any change: %v\n%s", err, out)
	}
	feed += "      output_plugin_libraries: pgoutput, own_plugin\n"
	w.mustRun("apply", "-f", w.write("feed.yaml", feed))
	out = w.upgradeOutsideWindow()
	if !strings.Contains(out, "shop: waits for the maintenance") {
		t.Errorf("the upgrade does not say that shop waits:\n%s", out)
	}
	const decode = "select 'decoded with ' || current_setting('output_plugin_libraries') " +
		"from pg_logical_slot_peek_changes('cdc', null, null)"
	if out := inFeed(decode); !strings.Contains(out, "decoded with pgoutput, own_plugin") {
		t.Errorf("the slot does not work after the upgrade: %s", out)
	}

	outdated := func() int {
		return strings.Count(onAll("for p in $(pgrep -x postgres -P 1); do readlink /proc/$p/exe; done; true"), "(deleted)")
	}
	if n := outdated(); n != 3 {
		t.Errorf("%d instances run the old release, want the three of shop", n)
	}
	out, err = w.run(append([]string{"host", "reboot", "h1"}, ssh...)...)
	if err == nil || !strings.Contains(out, "shop is outside its maintenance window") {
		t.Fatalf("host reboot: %v\n%s", err, out)
	}
	stopWriter := w.startWriter("shop")
	leader := ""
	for line := range strings.Lines(w.mustRun("system", "raft", "list")) {
		if strings.Contains(line, "leader") {
			leader = strings.Fields(line)[0]
			break
		}
	}
	w.mustRun("operation", "start", "shop", "--yes", "--wait=false")
	w.shell(leader, "systemctl restart pgctl")
	w.poll(3*time.Minute, "the rollout to finish", func() error {
		if out, err := w.run("operation", "list", "--planned"); err != nil || !strings.Contains(out, "nothing is pending") {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
	stopWriter()
	if n := outdated(); n != 0 {
		t.Errorf("%d instances still run the old release", n)
	}
}

// TestMinorUpgradeInWaves has a rollout restart two clusters in the declared order. It runs with PGCTL_LAB=all.
func TestMinorUpgradeInWaves(t *testing.T) {
	requireFullLab(t)
	w, lab := startBareLab(t, "pgctl-waves", 1)
	list, _, _ := strings.Cut(hostList(), "  - {name: h2")
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", list))
	for _, name := range []string{"prod", "trial"} {
		w.mustRun("apply", "-f", w.write(name+".yaml", strings.Replace(manifest(name), "Instances: 3", "Instances: 1", 1)))
	}
	w.mustRun("system", "setting", "set", "rollout.waves", `[{"selector": "name=trial", "wait": "40s"}]`)
	w.mustRun("system", "setting", "set", "rollout.wait", "1s")
	const startTime = "select pg_postmaster_start_time()"
	prodStarted, trialStarted := w.mustSQL("prod", startTime), w.mustSQL("trial", startTime)

	w.shell("h1", w.packNewer("postgresql-15", filepath.Join(lab.SharedDir(), "newer")))
	out := w.upgradeOutsideWindow()
	rollout := regexp.MustCompile(`upgrade-\d+`).FindString(out)
	if again := w.upgradeOutsideWindow(); rollout == "" || !strings.Contains(again, rollout) {
		t.Fatalf("both runs must name the same rollout:\n%s\n%s", out, again)
	}

	w.poll(time.Minute, "the first wave", func() error {
		if out := w.mustRun("rollout", "show", rollout); !strings.Contains(out, "wave 1 of 2: 1 of 1 changed") {
			return errors.New(out)
		}
		return nil
	})
	w.wantSQL("prod", startTime, prodStarted)
	w.mustRun("rollout", "wait", rollout)
	if w.mustSQL("prod", startTime) == prodStarted || w.mustSQL("trial", startTime) == trialStarted {
		t.Error("not both clusters have restarted")
	}
	if out := w.mustRunSSH("upgrade", "minor"); !strings.Contains(out, "nothing to do") {
		t.Errorf("something is left:\n%s", out)
	}
}

// upgradeOutsideWindow installs a minor release, and expects a restart to stay pending.
func (w *workstation) upgradeOutsideWindow() string {
	w.Helper()
	out, err := w.run("upgrade", "minor", "--yes", "--ssh-config", filepath.Join(w.home, "ssh-config"))
	if exitCode(err) != exitPending {
		w.Fatalf("pgctl upgrade minor: %v, want exit status %d\n%s", err, exitPending, out)
	}
	return out
}

// TestPgBouncerUpgrade installs a newer package twice. The pooler keeps its process until its maintenance window opens
// or the admin insists, and PostgreSQL is never restarted. It runs with PGCTL_LAB=all.
func TestPgBouncerUpgrade(t *testing.T) {
	requireFullLab(t)
	w, lab := startBareLab(t, "pgctl-bounce", 1)
	list, _, _ := strings.Cut(hostList(), "  - {name: h2")
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", list))
	applyWindow := func(opensIn time.Duration) {
		opens := time.Now().UTC().Add(opensIn)
		shop := strings.Replace(manifest("shop"), "Instances: 3", "Instances: 1", 1) +
			"  maintenanceWindows: ['" + opens.Format("15:04-") + opens.Add(time.Hour).Format("15:04") + "']\n" +
			"  enableConnectionPooler: true\n"
		w.mustRun("apply", "-f", w.write("shop.yaml", shop))
	}
	runs := func(want string) error {
		got := strings.TrimSpace(w.shell("h1", "readlink /proc/$(pgrep -x pgbouncer)/exe || true"))
		if got != want {
			return fmt.Errorf("the pooler runs %q, want %q", got, want)
		}
		return nil
	}
	const binary = "/usr/sbin/pgbouncer"
	applyWindow(6 * time.Hour)
	started := w.mustSQL("shop", "select pg_postmaster_start_time()")

	w.shell("h1", w.packNewer("pgbouncer", filepath.Join(lab.SharedDir(), "newer")))
	out := w.upgradeOutsideWindow()
	if err := runs(binary + " (deleted)"); err != nil || !strings.Contains(out, "the pooler on h1 waits") {
		t.Fatalf("outside the window: %v\n%s", err, out)
	}
	w.mustRunSSH("upgrade", "minor", "--now")
	w.poll(time.Minute, "the requested restart", func() error { return runs(binary) })

	w.shell("h1", "apt-get install -qy --reinstall pgbouncer")
	if err := runs(binary + " (deleted)"); err != nil {
		t.Fatal(err)
	}
	applyWindow(0)
	w.poll(2*time.Minute, "the restart in the window", func() error { return runs(binary) })
	w.waitHealthy()
	w.wantSQL("shop", "select pg_postmaster_start_time()", started)
}

// downloadOlderPostgres returns the package of a release that does not restrict output plugins yet.
func downloadOlderPostgres(t *testing.T) string {
	out, err := exec.Command("apt-cache", "madison", "postgresql-15").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line) // name | version | source
		if len(fields) < 3 || config.RestrictsOutputPlugins(fields[2]) {
			continue
		}
		download := exec.Command("apt-get", "-q", "download", "postgresql-15="+fields[2])
		download.Dir = t.TempDir()
		out, err := download.CombinedOutput()
		found, _ := filepath.Glob(filepath.Join(download.Dir, "*.deb"))
		if err != nil || len(found) != 1 {
			t.Fatalf("%v: %s", err, out)
		}
		return found[0]
	}
	t.Skip("APT no longer offers PostgreSQL 15.18 or earlier")
	return ""
}
