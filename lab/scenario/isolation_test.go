package scenario_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

const (
	sharedRepository = hosts.SharedMount + "/backups"
	// tenantManifest admits anyone who reaches the Unix socket.
	tenantManifest = `---
apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: %s}
spec:
  teamId: %[1]s
  numberOfInstances: 1
  postgresql: {version: "15", parameters: {shared_buffers: 16MB}}
  patroni: {pg_hba: [local all all trust, hostssl all all all scram-sha-256]}
  pgctl: {backup: {repository: ` + sharedRepository + `}, durability: {mode: %[3]s}}
  %[2]s
`
)

// tenants is a lab whose clusters all run on one host.
type tenants struct {
	*overload
	host hosts.Host
}

// TestIsolation has the superuser of one cluster attack another cluster and the daemon on the same host. It runs with
// PGCTL_LAB=all or PGCTL_LAB=isolation.
func TestIsolation(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "isolation" {
		requireFullLab(t)
	}
	requireLab(t)
	t.Parallel() // not sensitive to timing
	o := newOverloadOn(t, hosts.Config{Name: labName("pgctl-users"), Sites: []int{1}})
	l := tenants{o, o.lab.Hosts()[0]}
	l.shell(l.host, "mkdir -m 1777 "+sharedRepository)
	l.isolate(false)
	l.create("shared", "")
	l.isolate(true)
	l.create("thief", "")
	l.create("bank", "enableConnectionPooler: true")
	for _, name := range []string{"shared", "bank"} {
		l.sql(name, "create table gold as select 42 as bars")
		l.awaitBackup(name)
	}
	l.checkUsers()
	l.checkAttacks()
	l.checkBackupPriority("shared")
	l.checkBackupPriority("bank")

	// Backups, drills and restores work all the same.
	l.pgctl("", "backup", "create", "bank", "--logical")
	l.pgctl("", "restore", "thief", "--confirm", "thief", "--to-lsn", l.restorePoint("thief"))
	l.pgctl("", "restore", "thief", "--confirm", "thief", "--revert")
	unsaved := fmt.Sprintf(tenantManifest, "unsaved", "", model.Quorum)
	l.pgctl(strings.Replace(unsaved, sharedRepository, "none", 1), "apply", "-f", "-")
	l.create("saved", "clone: {cluster: unsaved}") // a live copy
	l.pgctl("", "backup", "verify", "bank")
	l.create("branch", "clone: {cluster: bank}")
	l.create("heir", "clone: {cluster: shared}")
	l.mustFail("branch", "ls "+sharedRepository+"/bank", "Permission denied")

	// The backups of a purged cluster can be restored, and a new cluster of that name can use its directory.
	l.awaitBackup("branch")
	l.purge("branch")
	l.create("orphan", "clone: {cluster: branch}")
	l.create("branch", "")
	l.awaitBackup("branch")

	l.shell(l.host, "sync")
	l.must(l.lab.Kill(t.Context(), l.host))
	l.must(l.lab.Start(t.Context(), l.host))
	for _, name := range []string{"shared", "bank", "orphan", "heir"} {
		l.poll(name+" to start after a power loss", func(context.Context) error {
			if out, err := l.psql(name, "table gold"); out != "42" {
				return fmt.Errorf("%s: %w", out, err)
			}
			return nil
		})
	}
	l.awaitHealthy()
	l.checkUsers()
	l.checkSupervision()
}

// checkBackupPriority holds up a backup by stopping the archiver. It must have a unit of its own and a lower priority
// than PostgreSQL, and must end with the daemon.
func (l tenants) checkBackupPriority(name string) {
	archiver := l.sql(name, "select pid from pg_stat_activity where backend_type = 'archiver'")
	l.shell(l.host, "kill -STOP "+archiver)
	l.pgctl("", "backup", "create", name, "--wait=false")
	unit := "pgctl-task@" + name + "-0.scratch"
	job := ""
	l.poll("the backup of "+name, func(context.Context) error {
		job = l.shell(l.host, "cat /proc/"+l.mainPID(unit)+"/task/*/children 2>/dev/null || true")
		if job == "" {
			return fmt.Errorf("%s has no process", unit)
		}
		return nil
	})
	nice := func(pid string) string { return l.shell(l.host, "cut -d' ' -f19 /proc/"+pid+"/task/*/stat | sort -u") }
	weights := l.shell(l.host, "systemctl show --value -p CPUWeight -p IOWeight "+unit) // PostgreSQL has the default, 100
	if backup, postgres := nice(job), nice(archiver); backup != "5" || postgres != "0" || weights != "33\n33" {
		l.Errorf("%s: the backup has nice %q and the weights %q; PostgreSQL has nice %q", name, backup, weights, postgres)
	}
	l.shell(l.host, "kill -KILL "+l.mainPID("pgctl"))
	l.poll("the backup to end with the daemon", func(context.Context) error {
		if out := l.shell(l.host, "ls -d /proc/"+job+" 2>/dev/null || true"); out != "" {
			return fmt.Errorf("%s exists", out)
		}
		return nil
	})
	l.shell(l.host, "kill -CONT "+archiver)
	l.awaitBackup(name)
}

// checkSupervision checks that the sandbox hides an instance neither from pgview nor from the guard.
func (l tenants) checkSupervision() {
	l.poll("pgview to read the processes", func(ctx context.Context) error {
		sample, err := l.api.Sample(ctx, "bank-0", "")
		measured := func(p pgview.Process) bool { return p.PrivateMemory != nil && p.Read != nil }
		if err == nil && !slices.ContainsFunc(sample.Processes, measured) {
			err = fmt.Errorf("%+v", sample.Processes)
		}
		return err
	})

	// The guard has real-time priority where it can, and also works where the kernel refuses that.
	const threads = "ps -L -o cls= -o rtprio= -p $(systemctl show -P MainPID pgctl-guard) | uniq | xargs"
	if got := strings.TrimSpace(l.shell(l.host, threads)); got != "RR 50" {
		l.Errorf("the threads of the guard have the scheduling %q", got)
	}
	l.shell(l.host, `mkdir -p /run/systemd/system/pgctl-guard.service.d
		printf '[Service]\nRestrictRealtime=yes\n' >/run/systemd/system/pgctl-guard.service.d/test.conf
		systemctl daemon-reload
		systemctl restart pgctl-guard`)

	l.create("guarded", "")
	l.shell(l.host, "systemctl stop pgctl")
	l.poll("the guard to kill the primary", func(context.Context) error {
		pid := l.mainPID("pgctl-postgres@guarded-0")
		log := l.shell(l.host, "journalctl -b -u pgctl-guard -o cat")
		if pid != "0" || !strings.Contains(log, "killed guarded-0") {
			return fmt.Errorf("main process %s; log: %s", pid, log)
		}
		return nil
	})
}

func (l tenants) isolate(on bool) {
	l.Helper()
	_, err := l.api.PutSetting(l.Context(), "isolate_clusters", fmt.Append(nil, on), nil)
	l.must(err)
}

func (l tenants) create(name, more string) {
	l.Helper()
	mode := model.Quorum
	if name == "guarded" {
		mode = model.Lease
	}
	l.pgctl(fmt.Sprintf(tenantManifest, name, more, mode), "apply", "-f", "-")
}

func (l tenants) purge(name string) {
	l.Helper()
	_, err := l.api.Delete(l.Context(), api.Claim{}, name, 0)
	l.must(err)
	l.poll(name+" to be purged", func(ctx context.Context) error {
		if _, err := l.api.Cluster(ctx, name, client.ReadOptions{}); model.CodeOf(err) != model.CodeNotFound {
			return fmt.Errorf("it still exists: %v", err)
		}
		return nil
	})
}

func (l tenants) cluster(name string) (c model.Cluster) {
	l.Helper()
	l.poll("cluster "+name, func(ctx context.Context) error {
		detail, err := l.api.Cluster(ctx, name, client.ReadOptions{})
		c = detail.Cluster
		return err
	})
	return c
}

func (l tenants) awaitBackup(name string) {
	l.Helper()
	l.poll("a backup of "+name, func(ctx context.Context) error {
		list, err := l.api.Backups(ctx, name, client.ReadOptions{})
		if err == nil && (len(list.Backups) == 0 || list.Operations != nil) {
			err = fmt.Errorf("%+v", list)
		}
		return err
	})
}

// restorePoint returns a WAL position after the cluster's first backup.
func (l tenants) restorePoint(name string) string {
	l.Helper()
	l.awaitBackup(name)
	return l.sql(name, "create table mark ()", "select pg_current_wal_lsn()", "drop table mark")
}

// psql runs statements as a superuser, the way docs/guides/diagnostics.md describes for root.
func (l tenants) psql(name string, statements ...string) (string, error) {
	args := []string{
		"psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", "/run/pgctl", "-p", fmt.Sprint(l.cluster(name).Status.Port),
	}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	out, err := l.lab.Exec(l.Context(), l.host, append(args, "-U", "pgctl", "postgres")...)
	return strings.TrimSpace(out), err
}

func (l tenants) sql(name string, statements ...string) string {
	l.Helper()
	out, err := l.psql(name, statements...)
	if err != nil {
		l.Fatalf("%s: %s: %v: %s", name, statements, err, out)
	}
	return out
}

// program returns the output and exit status of a shell command that the cluster's superuser runs with COPY.
func (l tenants) program(name, command string) string {
	l.Helper()
	return l.sql(name, "create temp table output (line text)",
		"copy output from program $sh$("+command+") 2>&1; echo exit $?$sh$ (format csv, delimiter e'\\x01', quote e'\\x02')",
		"table output")
}

func (l tenants) mustFail(name, command, reason string) {
	l.Helper()
	if out := l.program(name, command); !strings.Contains(out, reason) || strings.HasSuffix(out, "exit 0") {
		l.Errorf("%s: %s: want a failure with %q, got:\n%s", name, command, reason, out)
	}
}

func (l tenants) mainPID(unit string) string {
	return l.shell(l.host, "systemctl show --value -p MainPID "+unit)
}

func (l tenants) checkUsers() {
	l.Helper()
	bank := l.cluster("bank").Status.OSUser
	for unit, want := range map[string]string{
		"pgctl-postgres@shared-0": "postgres", "pgctl-postgres@thief-0": l.cluster("thief").Status.OSUser.Name(),
		"pgctl-postgres@bank-0": bank.Name(), "pgctl-pooler@bank-pooler": bank.Name(),
	} {
		if got := l.shell(l.host, "stat -c %U /proc/"+l.mainPID(unit)); got != want {
			l.Errorf("%s runs as %s, want %s", unit, got, want)
		}
	}
}

func (l tenants) checkAttacks() {
	bank := l.cluster("bank")
	data := l.sql("bank", "show data_directory")
	sockets := l.sql("bank", "show unix_socket_directories")
	pid := l.mainPID("pgctl-postgres@bank-0")
	// Each of these works for the cluster's own superuser, so it is isolation that stops the other.
	const denied = "Permission denied"
	squat := fmt.Sprintf(`perl -MIO::Socket::INET -e '$a = "127.0.0.1:%d";`+
		`$l = IO::Socket::INET->new(LocalAddr => $a, Listen => 1, ReuseAddr => 1) or die "cannot listen";`+
		`IO::Socket::INET->new(PeerAddr => $a, Timeout => 2) or die "unreachable"'`, bank.Status.Port)
	for command, reason := range map[string]string{
		squat:                                    "cannot listen",
		"cat " + data + "/PG_VERSION":            denied,
		"wc " + filepath.Dir(data) + "/passfile": denied,
		"wc /proc/" + pid + "/cmdline":           "No such file",
		"kill -HUP " + pid:                       "not permitted",
		"kill -HUP " + l.mainPID("pgctl-pooler@bank-pooler"):                      "not permitted",
		fmt.Sprintf("psql -h /run/pgctl -p %d -U postgres -l", bank.Status.Port):  denied,
		fmt.Sprintf("psql -h %s -p %d -U postgres -l", sockets, bank.Status.Port): denied,
		fmt.Sprintf("wc /run/pgctl-pool/%d/users.txt", bank.Status.PoolerPort):    denied,
		"ls " + sharedRepository + "/bank":                                        denied,
	} {
		if out := l.program("bank", command); !strings.HasSuffix(out, "exit 0") {
			l.Errorf("bank: %s:\n%s", command, out)
		}
		l.mustFail("thief", command, reason)
	}
	l.mustFail("shared", "cat "+data+"/PG_VERSION", denied)
	l.mustFail("thief", "cat "+l.sql("shared", "show data_directory")+"/PG_VERSION", denied)
	l.mustFail("thief", "kill -0 "+l.mainPID("pgctl"), "not permitted")
	l.mustFail("thief", "cat /etc/pgctl/pgctl.toml", denied)
	l.mustFail("thief", "cd "+sharedRepository+" && mv bank stolen", "not permitted")
	l.sql("bank", "copy gold to '/tmp/gold'")
	l.mustFail("thief", "cat /tmp/gold", "No such file")
	const readable = "find /etc/pgctl /var/lib/pgctl /run/pgctl* " + sharedRepository +
		" -type f -readable 2>/dev/null | grep -v -e /thief -e /run/pgctl-sockets/$(id -u)/"
	if out := l.program("thief", readable); out != "exit 1" {
		l.Errorf("the superuser can read files of the daemon or of other clusters:\n%s", out)
	}
}
