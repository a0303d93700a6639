package scenario_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// hostile is a lab in which team rogue has its clusters on one host.
type hostile struct {
	tenants
	rogue, forger *client.Client // an operator of that team, and a caller with an invalid token
}

// TestHostileTeam has one team do at once, as an operator and as a superuser, the harmless equivalents of what could
// stop the others. It runs with PGCTL_LAB=all or PGCTL_LAB=hostile. It compares failover times, so it runs alone.
func TestHostileTeam(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "hostile" {
		requireFullLab(t)
	}
	requireLab(t)
	o := newOverloadOn(t, hosts.Config{Name: labName("pgctl-rogue"), Sites: []int{1, 1, 1}})
	l := hostile{tenants: tenants{o, o.lab.Hosts()[0]}}
	l.prepare()
	l.checkPortsDuringRestart()
	usual := l.measureFailovers()

	daemon := "/proc/" + l.mainPID("pgctl")
	kB := func(field string) int {
		n, err := strconv.Atoi(l.shell(l.host, "awk '/^"+field+":/ {print $2}' "+daemon+"/status"))
		l.must(err)
		return n
	}
	l.shell(l.host, "echo 5 >"+daemon+"/clear_refs") // resets VmHWM
	before := kB("RssAnon")
	l.attackAsSuperuser()
	stop := l.attackAsOperator()
	l.pgctl("", "backup", "create", "bank")
	l.pgctl(fmt.Sprintf(overloadManifest, "branch"), "apply", "-f", "-")
	attacked := l.measureFailovers()
	growth := (kB("VmHWM") - kB("RssFile") - before) / 1000
	stop()

	ratio := float64(attacked[1]) / float64(usual[1])
	t.Logf("the daemon grew by %d MB from %d MB; failovers took %v, and usually %v: %.2f×",
		growth, before/1000, attacked, usual, ratio)
	if growth > 50 || ratio > 1.5 {
		t.Error("the targets are 50 MB and 1.5×")
	}
	l.expectNoKill(l.host)
	audit, err := l.api.Audit(t.Context(), "", "", client.Recent{Limit: 10_000})
	creation := func(e model.AuditEntry) bool { return e.Request == "POST /tokens" && !e.Failed() }
	if err != nil || !slices.ContainsFunc(audit.Entries, creation) || len(audit.Entries) > 1000 {
		t.Errorf("the audit log has %d entries, or has lost the creation of the token: %v", len(audit.Entries), err)
	}
}

func (l *hostile) prepare() {
	l.shell(l.host, "mkdir -m 1777 "+sharedRepository)
	limits := fmt.Sprintf(`{"rogue": {"hosts": [%q], "directories": [%q]}}`, l.host.Name, sharedRepository)
	l.must(errorOf(l.api.PutSetting(l.Context(), "team_limits", []byte(limits), nil)))
	operator := model.Caller{Name: "rogue", Role: model.Operator, Team: "rogue"}
	token, err := l.api.CreateToken(l.Context(), api.TokenRequest{Caller: operator})
	l.must(err)
	connect := func(token string) *client.Client {
		c, err := client.New(client.Config{
			Addresses: l.lab.Operator().Addresses[:1], CA: l.lab.Operator().CA, Dial: l.dial,
			TokenSource: func(context.Context, string) (string, error) { return token, nil },
		})
		l.must(err)
		l.Cleanup(c.Close)
		return c
	}
	l.rogue, l.forger = connect(token.Text), connect("guess")
	all := fmt.Sprintf(overloadManifest, "bank") + "  pgctl: {backup: {repository: " + sharedRepository + "}}\n"
	for _, name := range []string{"rogue1", "rogue2", "rogue3"} {
		all += rogueManifest(name, "")
	}
	l.pgctl(all, "apply", "-f", "-")
	for _, name := range []string{"bank", "rogue1", "rogue2", "rogue3"} {
		l.awaitBackup(name)
	}
}

func rogueManifest(name, more string) string {
	return strings.Replace(fmt.Sprintf(tenantManifest, name, more, model.Quorum), "teamId: "+name, "teamId: rogue", 1)
}

// checkPortsDuringRestart tries to take the ports of others while the daemon is stopped.
func (l *hostile) checkPortsDuringRestart() {
	const bind = `perl -MIO::Socket::INET -e 'IO::Socket::INET->new(LocalPort => %d, Proto => "%s") or die $!'`
	l.shell(l.host, "systemctl stop pgctl")
	for _, protocol := range []string{"tcp", "udp"} {
		for _, port := range []int{7432, 7433, 7434, 8008, l.cluster("bank").Status.Port, 5440} { // the last is still free
			l.mustFail("rogue1", fmt.Sprintf(bind, port, protocol), "not permitted")
		}
	}
	if out := l.program("rogue1", fmt.Sprintf(bind, 9999, "tcp")); out != "exit 0" {
		l.Errorf("another port: %s", out)
	}
	l.shell(l.host, "systemctl start pgctl")
	l.awaitHealthy()
	const flood = `perl -MIO::Socket::INET -e ` +
		`'IO::Socket::INET->new(PeerAddr => "%s:7433", Timeout => 0.5) or die $! for 1..200'`
	l.mustFail("rogue1", fmt.Sprintf(flood, l.lab.Hosts()[1].Address), "timed out")
	// A container may forbid negative scores, so this reads what the units ask for.
	const scores = "systemctl show --value -p OOMScoreAdjust pgctl pgctl-postgres@rogue1-0"
	if got := strings.Fields(l.shell(l.host, scores)); !slices.Equal(got, []string{"-999", "-900"}) {
		l.Errorf("the OOM scores of the daemon and of PostgreSQL are %v", got)
	}
}

// measureFailovers returns the sorted write gaps of cluster bank in three power losses of its primary's host, which is
// neither that of the rogue team nor the Raft leader.
func (l *hostile) measureFailovers() (gaps []time.Duration) {
	awaitBank := func() {
		l.await("bank to be healthy", func(c api.ClusterStatus) bool {
			return c.Name != "bank" || c.Health == api.LevelHealthy
		})
	}
	for range 3 {
		servers, err := l.api.Servers(l.Context())
		l.must(err)
		host := l.lab.Hosts()[1]
		if host.Name == harness.RaftLeader(servers.Servers) {
			host = l.lab.Hosts()[2]
		}
		detail, err := l.api.Cluster(l.Context(), "bank", client.ReadOptions{Consistent: true})
		l.must(err)
		for _, i := range detail.Instances {
			if primary, _ := harness.Primary(detail); i.Host == host.Name && i.Name != primary {
				l.pgctl("", "switchover", "bank", "--to", i.Name, "--yes")
			}
		}
		awaitBank()
		w := l.startWriter("bank", writer.Config{
			Interval: 50 * time.Millisecond, ConnectTimeout: 250 * time.Millisecond, WriteTimeout: time.Second,
		})
		l.must(harness.Sleep(l.Context(), 2*time.Second))
		l.must(l.lab.Kill(l.Context(), host))
		for wait := 4 * time.Second; wait > time.Second; wait = w.Report().SinceLast {
			l.must(harness.Sleep(l.Context(), wait))
		}
		gaps = append(gaps, l.verify("bank", w).LongestGap.Round(10*time.Millisecond))
		l.must(l.lab.Start(l.Context(), host))
		awaitBank()
	}
	slices.Sort(gaps)
	return gaps
}

// attackAsSuperuser stalls two backups, which would fill the host's job slots, and inflates the files that the daemon
// reads.
func (l *hostile) attackAsSuperuser() {
	for _, name := range []string{"rogue1", "rogue2"} {
		l.program(name, "kill -STOP "+l.sql(name, "select pid from pg_stat_activity where backend_type = 'archiver'"))
		l.pgctl("", "backup", "create", name, "--wait=false")
	}
	own := filepath.Dir(l.sql("rogue3", "show data_directory"))
	out := l.program("rogue3", "find "+own+" -maxdepth 2 -type f -writable ! -name postmaster.pid -print "+
		"-exec truncate -s 400M {} +")
	if !strings.Contains(out, "postgresql.auto.conf") {
		l.Fatalf("inflated: %s", out)
	}
}

// attackAsOperator repeats requests that must be refused or are expensive, and holds idle connections to all ports.
func (l *hostile) attackAsOperator() (stop func()) {
	ctx, cancel := context.WithCancel(l.Context())
	var wg sync.WaitGroup
	repeat := func(name string, callers int, mustFail bool, request func() error) {
		for range callers {
			wg.Go(func() {
				for harness.Sleep(ctx, 100*time.Millisecond) == nil {
					if err := request(); err == nil && mustFail {
						l.Errorf("%s was accepted", name)
						return
					}
				}
			})
		}
	}
	parameters := "work_mem: plenty"
	for n := range 40 {
		parameters += fmt.Sprintf(", custom.p%d: x", n)
	}
	for name, manifest := range map[string]string{
		"an invalid parameter": strings.Replace(rogueManifest("new", ""), "shared_buffers: 16MB", parameters, 1),
		"another host's address": strings.Replace(rogueManifest("new", ""), "pgctl: {",
			"pgctl: {virtualIPs: {primary: "+l.lab.Hosts()[1].Address.String()+"}, ", 1),
		"a server on loopback": rogueManifest("new", `standby: {standby_host: 127.0.0.1, standby_port: "22"}`),
	} {
		repeat(name, 3, true, func() error { return errorOf(l.rogue.Apply(ctx, "", []byte(manifest), true)) })
	}
	negative := l.cluster("rogue1")
	negative.Spec.Instances = -100
	repeat("a negative count", 1, true, func() error { return errorOf(l.rogue.PutCluster(ctx, negative)) })
	repeat("a new token", 2, true, func() error { return errorOf(l.rogue.CreateToken(ctx, api.TokenRequest{})) })
	repeat("an invalid token", 2, true, func() error { return errorOf(l.forger.Tokens(ctx)) })
	repeat("logs", 4, false, func() error { return errorOf(l.rogue.Logs(ctx, "rogue3", client.LogQuery{})) })
	for port := 7432; port <= 7434; port++ {
		wg.Go(func() { l.holdConnections(ctx, fmt.Sprint(l.host.Address, ":", port)) })
	}
	stop = func() { cancel(); wg.Wait() }
	l.Cleanup(stop)
	return stop
}

func errorOf[T any](_ T, err error) error { return err }

// holdConnections opens 50 connections a second, and keeps the last 3,000.
func (l *hostile) holdConnections(ctx context.Context, address string) {
	held := make([]net.Conn, 3000)
	for n := 0; harness.Sleep(ctx, 20*time.Millisecond) == nil; n = (n + 1) % len(held) {
		if held[n] != nil {
			_ = held[n].Close()
		}
		held[n], _ = l.dial(ctx, "tcp", address)
	}
	for _, conn := range held {
		if conn != nil {
			_ = conn.Close()
		}
	}
}
