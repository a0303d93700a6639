package scenario_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/promise"
	"github.com/pgctl/pgctl/lab/queues"
	"github.com/pgctl/pgctl/model"
)

// patchDay is three hosts with an older release of Debian's PostgreSQL, a spare host, and applications.
type patchDay struct {
	*workstation
	applications []*application
	manifests    map[string]string
}

// TestPatchDay follows docs/guides/patching.md, and holds each step to H7. PGCTL_LAB_CLUSTERS raises the number of
// clusters from five; those beyond have no application.
func TestPatchDay(t *testing.T) {
	requireFullLab(t)
	d := newPatchDay(t)
	finishJobs := queues.Start(t, d.Command, *d.urlOf("jobs"))
	d.checkRestartsAndScaling()
	d.checkUpgradeOutsideWindow()
	d.checkOtherPackages()
	d.checkReboots()
	d.checkTakenPort()
	d.checkDrainAndMove()
	d.checkUpgradeOfPgctl()

	finishJobs()
	for _, a := range d.applications {
		d.wantSQL(a.cluster, a.lostJobsSQL(), "0")
	}
}

func newPatchDay(t *testing.T) *patchDay {
	older := downloadOlderPostgres(t)
	lab, binary := startLab(t, hosts.Config{
		Name: labName("pgctl-patch"), Sites: []int{2, 2}, Bare: true, Packages: []string{"needrestart"},
	})
	createAdmin(t, lab)
	d := &patchDay{workstation: newWorkstation(t, containerTestbed{lab}, binary)}
	if err := exec.Command("cp", older, filepath.Join(lab.SharedDir(), "older.deb")).Run(); err != nil {
		t.Fatal(err)
	}
	d.onAll("dpkg --force-unsafe-io -i " + hosts.SharedMount + "/older.deb")
	list, _, _ := strings.Cut(hostList(), "  - {name: h4")
	d.mustRunSSH("up", "-f", d.write("hosts.yaml", list))
	d.onAll(d.packNewer("postgresql-15", filepath.Join(lab.SharedDir(), "newer")))

	sized := func(name, instances string) string {
		return strings.Replace(manifest(name), "Instances: 3", "Instances: "+instances, 1)
	}
	opens := time.Now().UTC().Add(6 * time.Hour).Format("15:04")
	d.manifests = map[string]string{
		"solo": sized("solo", "1"),
		"pair": sized("pair", "2") + "  pgctl: {listenAddresses: ['0.0.0.0', '::']}\n",
		"trio": sized("trio", "3") + "  enableConnectionPooler: true\n",
		"jobs": sized("jobs", "2") + "  enableMasterLoadBalancer: true\n" +
			"  pgctl: {placement: {dataCenters: [a]}, virtualIPs: {primary: [10.77.1.50]}}\n",
		"late": sized("late", "2") + "  maintenanceWindows: ['" + opens + "-" + opens + "']\n",
	}
	all := slices.Collect(maps.Values(d.manifests))
	for clusters, _ := strconv.Atoi(os.Getenv("PGCTL_LAB_CLUSTERS")); len(all) < clusters; {
		// They reserve no storage, since the spare host must have room for all instances of a drained one.
		all = append(all, strings.Replace(sized(fmt.Sprint("idle", len(all)), "2"), "  volume: {size: 1Gi}\n", "", 1))
	}
	d.mustRun("apply", "-f", d.write("all.yaml", strings.Join(all, "---\n")))

	for cluster := range d.manifests {
		d.mustSQL(cluster, applicationSchema)
		d.applications = append(d.applications, d.startApplication(cluster))
	}
	d.applications = append(d.applications, d.startApplication("trio", "--pooler"))
	d.waitHealthy()
	return d
}

func (d *patchDay) onAll(command string) string {
	d.Helper()
	return d.shell("h1", command) + d.shell("h2", command) + d.shell("h3", command) + d.shell("h4", command)
}

func (d *patchDay) runSSH(args ...string) (string, error) {
	return d.run(append(args, "--yes", "--ssh-config", filepath.Join(d.home, "ssh-config"))...)
}

// planned runs work, and judges it by what its plan announces for each cluster.
func (d *patchDay) planned(what string, announced map[string]promise.Announced, work func()) {
	d.Helper()
	began := time.Now()
	work()
	d.Logf("%s: %v", what, time.Since(began).Round(time.Second))

	var log []model.Event
	if err := harness.DecodeOutput([]byte(d.output("events", "--after", "1", "-o", "json")), &log); err != nil {
		d.Fatal(err)
	}
	events := map[string][]model.Event{}
	for _, e := range log {
		if e.At.After(began) {
			events[e.Cluster] = append(events[e.Cluster], e)
		}
	}

	for _, a := range d.applications {
		p := promise.Planned{Announced: announced[a.cluster], Events: events[a.cluster]}
		p.Visits = a.visitsSince(d.Context(), began)
		delete(events, a.cluster)
		if err := p.Check(); err != nil {
			d.Errorf("%s: %s:\n%v", what, a.name, err)
		}
		if all := p.Disconnections(); len(all) > 0 {
			d.Logf("%s: %s was disconnected for %v", what, a.name, all)
		}
	}
	for cluster, rest := range events {
		if err := promise.CheckQuiet(rest, false); err != nil {
			d.Errorf("%s: %s:\n%v", what, cluster, err)
		}
	}
}

func (d *patchDay) wantOutput(out string, texts ...string) {
	d.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			d.Errorf("the output lacks %q:\n%s", text, out)
		}
	}
}

var once = promise.Announced{Disconnections: 1}

func (d *patchDay) checkRestartsAndScaling() {
	stable := d.mustRun("dsn", "pair", "--stable")
	d.planned("a lone switchover", map[string]promise.Announced{"pair": once}, func() {
		d.mustRun("switchover", "pair", "--yes")
	})
	d.wantOutput(d.mustRun("dsn", "pair", "--stable"), stable)

	d.wantOutput(d.mustRun("restart", "pair", "--rolling", "--dry-run"), "there is no failover")
	d.planned("rolling restarts", map[string]promise.Announced{"pair": once, "trio": once}, func() {
		d.mustRun("restart", "pair", "--rolling", "--yes")
		d.mustRun("restart", "trio", "--rolling", "--yes")
	})
	d.wantOutput(d.mustRun("events", "pair"), "commits now wait for no standby")

	grown := strings.Replace(d.manifests["solo"], "Instances: 1", "Instances: 2", 1) +
		"    parameters: {max_connections: '150'}\n"
	d.planned("scaling with a restart", map[string]promise.Announced{"solo": once}, func() {
		d.mustRun("apply", "-f", d.write("solo.yaml", grown), "--yes")
	})
	d.wantOutput(d.mustRun("restart", "solo", "--rolling", "--dry-run"), "restart primary solo-0 in place")
	d.planned("a restart beside a later standby", map[string]promise.Announced{"solo": once}, func() {
		d.mustRun("restart", "solo", "--rolling", "--yes")
	})
	d.wantOutput(d.mustRun("history", "solo"), "planned restart of solo-0", "requested by an operator")
	d.planned("a reboot that would leave the list of hosts", nil, func() {
		primary := d.detailOf("solo").Instances[0]
		out, err := d.runSSH("host", "reboot", primary.Host, "--now")
		if d.wantOutput(out, "solo-1 would take over, which was added later"); err == nil {
			d.Fatal("the plan was not refused")
		}
	})

	d.planned("scaling in", nil, func() {
		shrunk := strings.Replace(grown, "Instances: 2", "Instances: 1", 1)
		d.mustRun("apply", "-f", d.write("solo.yaml", shrunk), "--yes")
	})
}

func (d *patchDay) checkUpgradeOutsideWindow() {
	d.planned("upgrade minor of one cluster", map[string]promise.Announced{"solo": once}, func() {
		d.wantOutput(d.mustRunSSH("upgrade", "minor", "-l", "name=solo"), "of 3 hosts", "restarted 1 cluster")
	})

	announced := map[string]promise.Announced{"pair": once, "trio": once, "jobs": once}
	d.planned("upgrade minor", announced, func() {
		d.checkShown("docs/guides/patching.md", "pgctl upgrade minor", d.upgradeOutsideWindow())
	})

	var clusters []api.ClusterSummary
	if err := harness.DecodeOutput([]byte(d.output("list", "-o", "json")), &clusters); err != nil {
		d.Fatal(err)
	}
	releases := map[string]string{}
	for _, c := range clusters {
		releases[c.Name] = strings.Join(c.Releases, ",")
	}
	if releases["late"] == releases["pair"] || releases["pair"] != releases["trio"] {
		d.Errorf("the releases are %v", releases)
	}
}

// checkOtherPackages does what an admin or unattended-upgrades does, while late still runs the older release.
func (d *patchDay) checkOtherPackages() {
	const processes = "systemctl show --property=MainPID 'pgctl*'"
	before := d.onAll(processes)
	d.planned("other packages", nil, func() {
		d.onAll(`cd /usr/share/postgresql/15/extension && echo "default_version = '1'
			trusted = true" >later.control && echo "create function later() returns int return 7" >later--1.sql`)
		d.onAll(`for lib in /usr/lib/*/libssl.so.3; do cp $lib $lib.new && mv $lib.new $lib; done; needrestart -r a -l`)
		d.mustSQL("late", "create extension later")
	})
	d.wantSQL("late", "select later()", "7")
	if after := d.onAll(processes); after != before {
		d.Errorf("needrestart has turned the processes\n%s into\n%s", before, after)
	}
}

func (d *patchDay) checkReboots() {
	d.planned("a reboot without --force", nil, func() {
		out, err := d.runSSH("upgrade", "minor", "--reboot", "--now")
		if d.wantOutput(out, "solo: stops while", "--force accepts that"); err == nil {
			d.Fatal("the plan was not refused")
		}
	})

	thrice := promise.Announced{Disconnections: 3}
	announced := map[string]promise.Announced{
		"solo": {Disconnections: 1, Stop: true}, "pair": thrice, "trio": thrice, "late": thrice, "jobs": thrice,
	}
	d.planned("reboots", announced, func() {
		d.wantOutput(d.mustRunSSH("upgrade", "minor", "--reboot", "--force", "--now"), "rebooted 3 hosts")
	})

	d.wantOutput(d.mustRun("history", "pair"), "reboot of host")
	d.wantOutput(d.mustRunSSH("upgrade", "minor", "--reboot"), "nothing to do")
	d.wantOutput(d.mustRun("operation", "list", "--planned"), "nothing is pending")
	for _, host := range []string{"h1", "h2", "h3"} {
		d.awaitShell(host, "ls /var/lib/pgctl-releases | wc -l", "1")
	}
}

// checkTakenPort has another program take 127.0.0.1 before a standby starts, as Debian's own cluster would at boot.
func (d *patchDay) checkTakenPort() {
	pair := d.detailOf("pair")
	standby := pair.Instances[slices.IndexFunc(pair.Instances, func(i api.InstanceDetail) bool {
		return i.Incarnation != pair.Leadership.Primary
	})]

	d.shell(standby.Host, fmt.Sprintf(`systemctl stop pgctl
		systemctl kill --kill-whom=main --signal=INT pgctl-postgres@%[1]s
		while systemctl -q is-active pgctl-postgres@%[1]s; do sleep 0.1; done
		systemd-run --unit=intruder perl -MIO::Socket::INET \
			-e 'IO::Socket::INET->new(Listen => 1, ReuseAddr => 1, LocalAddr => "127.0.0.1:%[2]d") and sleep'
		timeout 10 sh -c 'until ss -Hltn src 127.0.0.1:%[2]d | grep -q .; do sleep 0.1; done' || exit
		systemctl start pgctl`, standby.Name, pair.Cluster.Status.Port))
	d.poll(time.Minute, "the status to name the holder", func() error {
		if out, _ := d.run("status", "pair"); !strings.Contains(out, "intruder.service") {
			return fmt.Errorf("it says:\n%s", out)
		}
		return nil
	})
	d.shell(standby.Host, "systemctl stop intruder")
	d.waitHealthy()
}

// checkDrainAndMove replaces h3 with h4, which no application's string has, and then moves an instance back.
func (d *patchDay) checkDrainAndMove() {
	d.planned("a new host", nil, func() {
		d.mustRunSSH("host", "add", addressOf("h4"), "--dc", "b")
		d.mustRunSSH("upgrade", "minor")
	})

	// A list of hosts cannot follow a lone instance.
	d.mustRun("delete", "solo", "--confirm", "solo")
	d.applications = slices.DeleteFunc(d.applications, func(a *application) bool { return a.cluster == "solo" })

	for _, cluster := range []string{"pair", "trio", "late"} { // the drain is to meet primaries
		if standby, onH3 := d.standbyOn(cluster, "h3"); onH3 {
			d.mustRun("switchover", cluster, "--to", standby, "--now", "--yes")
		}
	}
	d.waitHealthy()
	if plan := d.mustRun("host", "drain", "h3", "--now", "--dry-run"); strings.Contains(plan, "cannot end") {
		d.Fatalf("the hosts are too small:\n%s", plan)
	}
	d.planned("a drain", map[string]promise.Announced{"pair": once, "trio": once, "late": once}, func() {
		d.mustRun("host", "drain", "h3", "--now", "--yes")
	})

	d.planned("a move", nil, func() {
		d.mustRun("host", "undrain", "h3")
		standby, _ := d.standbyOn("trio", "h4")
		d.wantOutput(d.mustRun("instance", "move", standby, "--to-host", "h3", "--yes"), "the list of hosts changes")
	})

	// The standbys are now on hosts that the string has. A list of poolers cannot follow all these moves.
	d.applications = slices.DeleteFunc(d.applications, func(a *application) bool { return a.name == "trio --pooler" })
	d.planned("a move of a primary", map[string]promise.Announced{"trio": once}, func() {
		trio := d.detailOf("trio")
		primary := slices.IndexFunc(trio.Instances, func(i api.InstanceDetail) bool {
			return i.Incarnation == trio.Leadership.Primary
		})
		d.wantOutput(d.mustRun("instance", "move", trio.Instances[primary].Name, "--to-host", "h4", "--yes"), "to a standby")
	})
}

// standbyOn returns the name of a cluster's standby on a host.
func (d *patchDay) standbyOn(cluster, host string) (name string, found bool) {
	detail := d.detailOf(cluster)
	for _, i := range detail.Instances {
		if i.Host == host && i.Incarnation != detail.Leadership.Primary {
			return i.Name, true
		}
	}
	return "", false
}

func (d *patchDay) detailOf(cluster string) (detail api.ClusterDetail) {
	if err := harness.DecodeOutput([]byte(d.output("show", cluster, "-o", "json")), &detail); err != nil {
		d.Fatal(err)
	}
	return detail
}

func (d *patchDay) checkUpgradeOfPgctl() {
	program, err := os.ReadFile(d.binary)
	if err != nil {
		d.Fatal(err)
	}
	other := filepath.Join(d.home, "other-pgctl")
	if err := os.WriteFile(other, append(program, 0), 0o755); err != nil {
		d.Fatal(err)
	}
	d.planned("an upgrade of pgctl", nil, func() { d.mustRunSSH("system", "upgrade", "--binary", other) })
}
