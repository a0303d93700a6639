package scenario_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/transcript"
	"github.com/pgctl/pgctl/model"
)

// TestRecoveryOnNewHosts follows docs/guides/total-loss.md. It loses h1 and h2,
// and recovers on h3 and h4 from the same workstation. Then it loses those, and recovers on h5 from a new one.
func TestRecoveryOnNewHosts(t *testing.T) {
	requireFullLab(t)
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-loss"), Sites: []int{5}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	repository := filepath.Join(lab.SharedDir(), "backups")
	kit := filepath.Join(w.home, "prod-kit.age")
	if err := os.Mkdir(repository, 0o755); err != nil || os.Chmod(repository, 0o777|os.ModeSticky) != nil {
		t.Fatalf("cannot create %s: %v", repository, err)
	}
	w.mustRunSSH("up", "-f", w.declineBackups(w.listHosts(1, 2)))
	w.prepareForLoss(kit)
	before := w.addresses()
	earlier := w.insertAndSave(1)
	w.insertAndSave(2)
	application := w.verifyingApplication()

	list := w.listHosts(3, 4)
	w.expectRefusal("is not lost", "up", "-f", list, "--reinitialize")
	w.lose("h1", "h2")
	w.expectRefusal("no server of prod answers", "up", "-f", list)
	w.shellAt(lossAddress(3), "test ! -e /etc/pgctl/pgctl.toml")
	wantAsInGuide(t, w.mustRunSSH("up", "-f", list, "--reinitialize"))
	if kept, _ := filepath.Glob(w.home + "/.config/pgctl/prod-lost-*/keys.age"); len(kept) != 1 {
		t.Errorf("the old keys are not kept: %v", kept)
	}
	if out, err := w.run("apply", "-f", w.write("early.yaml", singleInstance("shop")), "--yes"); err == nil ||
		!strings.Contains(out, "awaits its recovery") {
		t.Errorf("an apply before the recovery: %v\n%s", err, out)
	}
	command := []string{"system", "recover", repository, "--kit-file", kit}
	t.Log(w.mustRun(append(command, "--dry-run")...))
	w.checkLostOperatorIsRefused(3)
	w.mustRun(append(command, "--selector", "name=shop")...)
	if list := w.mustRun("list"); strings.Contains(list, "analytics") || !strings.Contains(list, "shop") {
		t.Errorf("after the recovery of shop alone:\n%s", list)
	}
	w.checkRecovery(command, before, "2")
	w.shellAt(lossAddress(3), application)
	w.insertAndSave(3)

	w.lose("h3", "h4")
	w = newWorkstation(t, containerTestbed{lab}, binary)
	w.expectRefusal("lacks the root CA", "up", "-f", w.listHosts(5), "--reinitialize")
	w.mustRunSSH("up", "-f", w.listHosts(5), "--reinitialize", "--kit-file", kit)
	w.checkRecovery(command, before, "3")
	w.shellAt(lossAddress(5), application)
	w.mustRun("clone", "shop", "shop-old", "--to-time", earlier)
	if got := w.query("shop-old", "select count(*) from numbers"); got != "1" {
		t.Errorf("a restore to before both losses has %s rows, want 1", got)
	}
}

// verifyingApplication returns a script that connects to shop's virtual IP with its present password and root CA.
func (w *workstation) verifyingApplication() string {
	root := w.mustRun("access", "certificate", "ca")
	password := strings.TrimSpace(w.mustRun("role", "password", "shop", "postgres"))
	shop := w.addresses()[0]
	isOfPrimary := func(ip model.VirtualIP) bool { return ip.Service == model.ServicePrimary }
	primary := slices.IndexFunc(shop.VirtualIPs, isOfPrimary)
	return fmt.Sprintf(`echo '%s' >/tmp/root.pem; for try in $(seq 30); do
		PGPASSWORD=%s psql 'host=%s port=%d user=postgres sslmode=verify-full sslrootcert=/tmp/root.pem' -c '' && exit
		sleep 1; done; false`, root, password, shop.VirtualIPs[primary].Address, shop.Port)
}

// checkLostOperatorIsRefused presents the certificate of the lost installation's operator to a new host. The client of
// pgctl is not used, since it might refuse by itself.
func (w *workstation) checkLostOperatorIsRefused(host int) {
	config := filepath.Join(w.home, ".config", "pgctl")
	lost, _ := filepath.Glob(config + "/prod-lost-*")
	for dir, isAccepted := range map[string]bool{lost[0]: false, config + "/prod": true} {
		cert, certErr := os.ReadFile(dir + "/operator.pem")
		key, keyErr := os.ReadFile(dir + "/operator-key.pem")
		if certErr != nil || keyErr != nil {
			w.Fatal(certErr, keyErr)
		}
		// openssl fails when it is refused, so its output decides. The accepted certificate proves that the command works.
		out := w.shellAt(lossAddress(host), fmt.Sprintf(`echo '%s%s' >/tmp/operator.pem
			printf 'GET /v1/hosts HTTP/1.0\r\n\r\n' |
				openssl s_client -quiet -cert /tmp/operator.pem -connect %s:7432 2>&1 || true`, cert, key, lossAddress(host)))
		if strings.Contains(out, "200 OK") != isAccepted {
			w.Errorf("with the certificate in %s:\n%s", dir, out)
		}
	}
}

// wantAsInGuide compares the output of up --reinitialize with the guide's, which no playground can run.
func wantAsInGuide(t *testing.T, output string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/guides/total-loss.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "--kit-file prod-kit.age\n```\n\n```text\n")
	shown, _, _ := strings.Cut(rest, "```")
	shown = strings.Replace(shown, "3 hosts, 3 servers", "2 hosts, 1 server", 1) // this installation is smaller

	missing := transcript.Identifiers{}.Compare(strings.Split(shown, "\n"), transcript.Screen(output))
	if len(missing) > 0 {
		t.Errorf("the guide shows %q, but the output is:\n%s", missing, output)
	}
}

func lossAddress(n int) string { return fmt.Sprint("10.77.1.", 10+n) }

// declineBackups writes a copy of a host list that says `backups: none`, and returns its path.
func (w *workstation) declineBackups(list string) string {
	text, err := os.ReadFile(list)
	if err != nil {
		w.Fatal(err)
	}
	return w.write("no-backups.yaml", string(text)+"backups: none\n")
}

// listHosts writes the host list of prod with the given hosts, and records their SSH keys.
func (w *workstation) listHosts(numbers ...int) string {
	list := "installation: prod\nhosts:\n"
	for _, n := range numbers {
		w.shellAt(lossAddress(n), "true")
		list += fmt.Sprintf("  - {name: h%d, address: %s}\n", n, lossAddress(n))
	}
	return w.write("hosts.yaml", list)
}

// prepareForLoss creates two clusters whose addresses and ports are not those that they would get in order.
func (w *workstation) prepareForLoss(kit string) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		w.Fatal(err)
	}
	const repository = hosts.SharedMount + "/backups"
	w.mustRun("secret", "set", "snapshot-key", "--installation",
		"--from-file", "AGE_SECRET_KEY="+w.write("snapshot.key", key.String()))
	w.mustRun("system", "setting", "set", "snapshot_repository",
		`{"url": "`+repository+`", "encryptionSecret": "snapshot-key"}`)
	w.mustRun("system", "setting", "set", "backup_repository", repository)
	added := w.mustRun("system", "vip", "add", "fra", "10.77.1.100-10.77.1.120")
	w.checkShown("docs/guides/virtual-ips.md", "pgctl system vip list", added+w.mustRun("system", "vip", "list"))
	apply := func(name, extra string) {
		text := strings.Replace(manifest(name), "numberOfInstances: 3", "numberOfInstances: 1", 1) + extra
		w.mustRun("apply", "-f", w.write("cluster.yaml", strings.Replace(text, "1Gi", "100Mi", 1)), "--yes")
	}
	const primary = "  enableMasterLoadBalancer: true\n"
	apply("shop", "")
	apply("analytics", primary)
	apply("shop", primary+"  enableReplicaLoadBalancer: true\n  enableConnectionPooler: true\n"+
		"  enableMasterPoolerLoadBalancer: true\n")
	w.poll(time.Minute, "the virtual IPs", func() error {
		if all := w.addresses(); len(all[0].VirtualIPs) != 3 || len(all[1].VirtualIPs) != 1 {
			return fmt.Errorf("%+v", all)
		}
		return nil
	})
	w.mustRun("backup", "create", "analytics")
	w.mustRun("backup", "create", "shop")
	w.rotateKeys()
	w.mustRun("system", "kit", kit)
}

func (w *workstation) getJSON(into any, args ...string) {
	w.Helper()
	out, err := w.command(append(args, "-o", "json")...).Output()
	if err != nil || harness.DecodeOutput(out, into) != nil {
		w.Fatalf("pgctl %v: %v\n%s", args, err, out)
	}
}

// addresses returns the ports and virtual IPs of shop and analytics.
func (w *workstation) addresses() (all []model.Reservation) {
	for _, name := range []string{"shop", "analytics"} {
		var detail api.ClusterDetail
		w.getJSON(&detail, "show", name)
		r := detail.Cluster.Reservation()
		slices.SortFunc(r.VirtualIPs, func(a, b model.VirtualIP) int { return strings.Compare(a.Address, b.Address) })
		all = append(all, r)
	}
	return all
}

func (w *workstation) query(cluster, sql string) string {
	w.Helper()
	out, err := w.command("psql", cluster, "-U", "app", "--", "-XqAt", "-c", sql).Output()
	if err != nil {
		w.Fatalf("%s: %s: %v", cluster, sql, err)
	}
	return strings.TrimSpace(string(out))
}

// insertAndSave commits a row to shop, and waits until it and a later snapshot are in the repository. It returns a time
// after the commit.
func (w *workstation) insertAndSave(n int) string {
	w.query("shop", fmt.Sprintf("create table if not exists numbers (n int); insert into numbers values (%d)", n))
	at := time.Now()
	w.mustRun("backup", "create", "shop")
	changed := time.Now()
	w.mustRun("secret", "set", "marker", fmt.Sprint("N=", n))
	w.poll(time.Minute, "a snapshot", func() error {
		var status api.Statuses
		if w.getJSON(&status, "status"); !status.Installation.LastSnapshot.After(changed) {
			return fmt.Errorf("%+v", status.Installation)
		}
		return nil
	})
	return at.Format(time.RFC3339Nano)
}

func (w *workstation) lose(names ...string) {
	if err := w.Power(w.Context(), false, names...); err != nil {
		w.Fatal(err)
	}
}

func (w *workstation) expectRefusal(want string, args ...string) {
	w.Helper()
	out, err := w.run(append(args, "--yes", "--ssh-config", filepath.Join(w.home, "ssh-config"))...)
	if err == nil || !strings.Contains(out, want) {
		w.Fatalf("pgctl %v: %v, want %q\n%s", args, err, want, out)
	}
}

func (w *workstation) checkRecovery(command []string, before []model.Reservation, rows string) {
	w.Helper()
	out := w.mustRun(command...)
	if w.Log(out); !strings.Contains(out, "last commit") || strings.Contains(out, "initdb") {
		w.Error("recover does not name the last commit, or speaks of initdb")
	}
	if after := w.addresses(); !reflect.DeepEqual(after, before) {
		w.Errorf("the addresses were %+v, and are %+v", before, after)
	}
	if got := w.query("shop", "select count(*) from numbers"); got != rows {
		w.Errorf("shop has %s rows, want %s", got, rows)
	}
}
