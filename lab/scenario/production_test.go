package scenario_test

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// TestTwoFilesAndTwoCommands follows docs/getting-started/production.md, with the files on that page. Then it checks
// that the doctor finds fault with an installation whose host list names only hosts, and that the defaults spare its
// cluster.
func TestTwoFilesAndTwoCommands(t *testing.T) {
	requireFullLab(t)
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-prod"), Sites: []int{4}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	w.listHosts(1, 2, 3) // for their SSH keys
	list, orders := documentedFiles(t, lab)
	w.hardenHosts(list)

	w.shellAt(lossAddress(1), "install -d -m 1777 /srv/own")
	w.shellAt(lossAddress(2), "install -d -m 1777 /srv/own")
	unshared := strings.Replace(list, hosts.SharedMount+"/backups", "/srv/own", 1)
	w.expectRefusal("is not the same directory on db-1 and db-2", "up", "-f", w.write("hosts.yaml", unshared))
	for _, dir := range []string{"backups", "other"} {
		w.shellAt(lossAddress(1), "install -d -m 1777 "+hosts.SharedMount+"/"+dir)
	}

	w.checkShown(productionPage, "pgctl up -f hosts.yaml", w.mustRunSSH("up", "-f", w.write("hosts.yaml", list)))
	w.checkShown(productionPage, "pgctl apply -f orders.yaml",
		w.mustRun("apply", "-f", w.write("orders.yaml", orders), "--yes"))
	w.checkVirtualIP()
	w.awaitFindings("alerts")
	w.setUpAlerts(lab)
	w.awaitFindings()
	w.checkOtherOutputs()
	w.checkModes(list)
	w.mustRun("clone", "orders", "copy")
	if got := w.query("copy", "select count(*) from numbers"); got != "1" {
		t.Errorf("the restored copy has %s rows, want 1", got)
	}
	w.awaitFindings() // although the copy has one instance and no repository
	if out := w.mustRun("doctor"); !strings.Contains(out, "Left out: copy\n") {
		t.Errorf("the doctor does not say that it leaves the copy out:\n%s", out)
	}
	w.mustRun("delete", "copy", "--confirm", "copy", "--keep", "0s", "--wait=false")
	w.checkUpOnlyAdds(list, orders)
	w.checkUnmountedHost(list)

	w = newWorkstation(t, containerTestbed{lab}, binary)
	w.checkLateDefaults(lab, orders)
}

// checkOtherOutputs runs the documented commands that change nothing in a complete installation.
func (w *workstation) checkOtherOutputs() {
	w.checkShown(productionPage, "pgctl dsn orders", w.mustRun("dsn", "orders"))
	w.checkShown(productionPage, "pgctl doctor", w.mustRun("doctor"))
	w.checkShown(installPage, "pgctl up -f hosts.yaml", w.mustRunSSH("up"))
	w.checkShown("docs/guides/hosts.md", "pgctl host reboot db-1 db-2 db-3 --dry-run",
		w.mustRunSSH("host", "reboot", "db-1", "db-2", "db-3", "--dry-run"))

	binary, err := os.ReadFile(w.binary)
	if err != nil {
		w.Fatal(err)
	}
	other := w.write("pgctl", string(binary)+"\n") // it has another checksum
	w.checkShown("docs/guides/upgrading-pgctl.md", "pgctl system upgrade --dry-run",
		w.mustRunSSH("system", "upgrade", "--dry-run", "--binary", other))
}

// setUpAlerts gives the installation a webhook whose receiver is in the clients' network.
func (w *workstation) setUpAlerts(lab *hosts.Lab) {
	listener, err := lab.Listen(lab.Client(), 9000)
	if err != nil {
		w.Fatal(err)
	}
	receiver := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go func() { _ = receiver.Serve(listener) }()
	w.Cleanup(func() { _ = receiver.Close() })

	file := w.write("url.txt", fmt.Sprintf("http://%s:9000", lab.Client().Address))
	w.mustRun("system", "webhook", "set", "--installation", "--url-file", file)
	w.mustRun("system", "webhook", "test", "--installation")
}

// hardenHosts gives sudo a strict umask and closes the data directories. It also follows the advice for a noexec mount.
func (w *workstation) hardenHosts(list string) {
	for n := 1; n <= 3; n++ {
		w.shellAt(lossAddress(n), "echo 'Defaults umask=0077' >/etc/sudoers.d/strict && install -d -m 700 /var/lib/pgctl")
	}

	w.shellAt(lossAddress(2), "mount --bind /home /home && mount -o remount,bind,noexec /home")
	const remedy = "mount -o remount,bind,exec /home"
	w.expectRefusal(remedy, "up", "-f", w.write("hosts.yaml", list))
	w.shellAt(lossAddress(2), remedy)
}

// checkModes checks that PostgreSQL can read the PAM module, and that the loss of that is noticed and repaired.
func (w *workstation) checkModes(list string) {
	const read = "runuser -u postgres -- cat /usr/lib/pgctl/pam_pgctl.so /etc/pam.d/pgctl >/dev/null"
	w.shellAt(lossAddress(1), read)

	w.shellAt(lossAddress(1), "chmod -R go= /usr/lib/pgctl")
	w.awaitFindings("hosts")
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", list))
	w.shellAt(lossAddress(1), read)
	w.awaitFindings()
}

// documentedFiles returns the two files of docs/getting-started/production.md, with the lab's addresses.
func documentedFiles(t *testing.T, lab *hosts.Lab) (list, manifest string) {
	page, err := os.ReadFile("../../" + productionPage)
	blocks := regexp.MustCompile("(?ms)^```yaml\n((?:installation|apiVersion):.*?)^```").
		FindAllStringSubmatch(string(page), -1)
	if err != nil || len(blocks) != 2 {
		t.Fatalf("found %d files: %v", len(blocks), err)
	}
	return strings.NewReplacer("10.0.0.", "10.77.1.", "10.8.0.0/16", clientNetwork(lab),
		"/mnt/backups/pgctl", hosts.SharedMount+"/backups").Replace(blocks[0][1]), blocks[1][1]
}

func clientNetwork(lab *hosts.Lab) string { return fmt.Sprint(lab.Client().Address, "/32") }

// checkVirtualIP logs in from the clients' network with what pgctl dsn prints, and writes a row.
func (w *workstation) checkVirtualIP() {
	address, err := url.Parse(strings.TrimSpace(w.mustRun("dsn", "orders", "--driver", "pgx")))
	if err != nil || address.Hostname() != "10.77.1.100" {
		w.Fatalf("the connection string names %v (%v), want the first virtual IP", address, err)
	}
	address.User = url.UserPassword("app", strings.TrimSpace(w.mustRun("role", "password", "orders", "app")))
	config, err := pgx.ParseConfig(address.String())
	if err != nil {
		w.Fatal(err)
	}
	config.DialFunc = w.Dial
	conn, err := pgx.ConnectConfig(w.Context(), config)
	if err != nil {
		w.Fatal(err)
	}
	defer conn.Close(w.Context())
	var buffers string
	if _, err = conn.Exec(w.Context(), "create table numbers as select 1 as n"); err == nil {
		err = conn.QueryRow(w.Context(), "show shared_buffers").Scan(&buffers)
	}
	if err != nil || buffers != "256MB" {
		w.Fatalf("shared_buffers is %q (%v), want a quarter of 1Gi", buffers, err)
	}
	out, err := w.tryShell(lossAddress(4), "PGPASSWORD=x /usr/lib/postgresql/*/bin/psql -h 10.77.1.100 -U app orders")
	if !strings.Contains(out, "pg_hba.conf rejects") {
		w.Errorf("a login from outside the clients' networks: %v\n%s", err, out)
	}
}

// awaitFindings waits until the doctor finds fault with exactly the named checks, and checks its exit status.
func (w *workstation) awaitFindings(want ...string) {
	w.Helper()
	w.poll(time.Minute, fmt.Sprint("the findings ", want), func() error {
		out, err := w.command("doctor", "-o", "json").Output()
		var checkup api.Checkup
		if problem := harness.DecodeOutput(out, &checkup); problem != nil {
			return fmt.Errorf("%w, %w", err, problem)
		}
		var got []string
		for _, c := range checkup.Checks {
			if !c.Passed {
				got = append(got, c.Name)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) || (err == nil) != (len(want) == 0) || (err != nil && exitCode(err) != 3) {
			return fmt.Errorf("%v: %+v", err, checkup.Checks)
		}
		return nil
	})
}

// checkUpOnlyAdds repeats pgctl up, and then adds a team.
func (w *workstation) checkUpOnlyAdds(list, orders string) {
	state := func() string {
		kits, _ := filepath.Glob(w.home + "/.config/pgctl/prod/kit-*.age")
		return fmt.Sprint(len(kits), " kits\n", w.mustRun("system", "setting", "list"), w.mustRun("system", "vip", "list"),
			w.mustRun("secret", "get", "backup-key", "AGE_SECRET_KEY", "--team", "acme"),
			w.mustRun("secret", "get", "snapshot-key", "AGE_SECRET_KEY", "--installation"))
	}
	before := state()
	out := w.mustRunSSH("up", "-f", w.write("hosts.yaml", strings.Replace(list, "/32]", "/32, 10.9.0.0/16]", 1)))
	if state() != before || !strings.HasPrefix(before, "1 kits") || !strings.Contains(out, "is left as it is") {
		w.Errorf("a second pgctl up has changed something, or has not named the difference:\n%s", out)
	}
	other := w.write("other.yaml", strings.NewReplacer("acme", "sales", "orders", "leads").Replace(orders))
	if out, err := w.run("apply", "-f", other, "--yes"); err == nil || !strings.Contains(out, "backups.teams") {
		w.Errorf("a cluster of a team without a key: %v\n%s", err, out)
	}
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", strings.Replace(list, "[acme]", "[acme, sales]", 1)))
	if after := state(); after != "2"+before[1:] {
		w.Error("a new team has changed more than the number of kits")
	}
	w.mustRun("apply", "-f", other, "--dry-run")
	w.awaitFindings()
	kits, _ := filepath.Glob(w.home + "/.config/pgctl/prod/kit-*.age")
	w.mustRun("system", "recover", filepath.Join(w.testbed.(containerTestbed).SharedDir(), "backups"),
		"--kit-file", kits[0], "--dry-run") // the kit from before the first cluster opens the snapshots
}

// checkUnmountedHost plans to add a host that has a directory of its own in place of the repository.
func (w *workstation) checkUnmountedHost(list string) {
	const dir = hosts.SharedMount + "/backups"
	w.shellAt(lossAddress(4), "mount -t tmpfs none "+dir)
	defer w.shellAt(lossAddress(4), "umount "+dir)
	list += "  - {name: db-4, address: " + lossAddress(4) + "}\n"
	out := w.mustRunSSH("up", "-f", w.write("four.yaml", list), "--dry-run")
	if !strings.Contains(out, "is not the same directory on db-1 and db-4") {
		w.Errorf("the plan does not warn:\n%s", out)
	}
}

// checkLateDefaults installs the fourth host by itself, and gives it defaults once it has a cluster.
func (w *workstation) checkLateDefaults(lab *hosts.Lab, orders string) {
	list := w.listHosts(4)
	w.expectRefusal("backups: none", "up", "-f", list)
	w.mustRunSSH("up", "-f", w.declineBackups(list))
	file := w.write("orders.yaml", strings.Replace(orders, "numberOfInstances: 3", "numberOfInstances: 1", 1))
	w.mustRun("apply", "-f", file, "--yes")
	old := []string{"alerts", "cluster-access", "cluster-backups", "cluster-health", "cluster-tuning"}
	w.awaitFindings(append(old, "default-address", "default-backups", "default-networks", "default-tuning",
		"recovery-kit", "servers", "snapshots")...)
	out, _ := w.run("doctor")
	w.Log(out)

	text, err := os.ReadFile(list)
	if err != nil {
		w.Fatal(err)
	}
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", fmt.Sprintf("%sbackups: {repository: %s/other, teams: [acme]}\n"+
		"clientNetworks: [%s]\nvirtualIPs: [10.77.1.192/28]\n", text, hosts.SharedMount, clientNetwork(lab))))
	w.mustRun("diff", "-f", file) // it fails if there is a difference
	w.awaitFindings(append(old, "servers")...)
}

// TestUpWithS3 installs one host with a bucket as its repository. Wrong credentials are refused, and with the stored
// ones the snapshots and a team's backup can be written and read.
func TestUpWithS3(t *testing.T) {
	requireFullLab(t)
	service, err := url.Parse(s3test.Start(t))
	if err != nil {
		t.Fatal(err)
	}
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-s3"), Sites: []int{1}, Bare: true})
	listener, err := lab.Listen(lab.Client(), 9000) // the lab has no route to this machine's loopback
	if err != nil {
		t.Fatal(err)
	}
	proxy := &http.Server{Handler: httputil.NewSingleHostReverseProxy(service)}
	go func() { _ = proxy.Serve(listener) }()
	defer proxy.Close()
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	text, err := os.ReadFile(w.listHosts(1))
	if err != nil {
		t.Fatal(err)
	}
	list := w.write("hosts.yaml", fmt.Sprintf("%sbackups: {repository: 's3://%s/prod', endpoint: 'http://%s:9000', "+
		"teams: [acme]}\n", text, s3test.Bucket, lab.Client().Address))
	export := func(id, key, session string) {
		t.Setenv("AWS_ACCESS_KEY_ID", id)
		t.Setenv("AWS_SECRET_ACCESS_KEY", key)
		t.Setenv("AWS_SESSION_TOKEN", session)
	}
	export(s3test.AccessID, "wrong", "")
	w.expectRefusal("has failed its test", "up", "-f", list)
	export(s3test.AccessID, s3test.AccessKey, "temporary")
	w.expectRefusal("AWS_SESSION_TOKEN", "up", "-f", list)
	export(s3test.AccessID, s3test.AccessKey, "")
	out := w.mustRunSSH("up", "-f", list)
	if t.Log(out); strings.Contains(out, "warning") || strings.Contains(out, s3test.AccessKey) {
		t.Error("pgctl up warns, or shows the secret key")
	}

	export("", "", "")
	_, orders := documentedFiles(t, lab)
	w.mustRun("apply", "-f", w.write("orders.yaml", strings.Replace(orders, "Instances: 3", "Instances: 1", 1)), "--yes")
	// The other checks include a snapshot, a current kit, a backup and a drill.
	w.awaitFindings("alerts", "cluster-access", "cluster-health", "default-address", "default-networks", "servers")
	kits, _ := filepath.Glob(w.home + "/.config/pgctl/prod/kit-*.age")
	if out := w.mustRun("system", "recover", "--kit-file", kits[0], "--dry-run"); !strings.Contains(out, "backup-s3") {
		t.Errorf("the kit alone does not open a snapshot with the team's credentials:\n%s", out)
	}
	w.mustRunSSH("up", "-f", list) // it needs no credentials again
}
