package scenario_test

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

//go:embed testdata/dba
var dbaScript []byte

// patroniLayout is a way to install Patroni; see testdata/dba.
type patroniLayout string

const (
	debianLayout   patroniLayout = "debian"   // 3.0.2
	upstreamLayout patroniLayout = "upstream" // the version in Debian unstable
	vipLayout      patroniLayout = "vip"      // like upstream, and ready for vip-manager
	agedLayout     patroniLayout = "aged"     // like upstream, with PostgreSQL 17 and habits of its own
)

const (
	dbaPath        = "/usr/local/sbin/dba"
	patroniDataDir = "/var/lib/pgctl/postgresql/15/shop"
	defaultDataDir = "/var/lib/pgctl/postgresql/15/main"
	testCache      = "/var/cache/pgctl-test"
	proxyAddress   = "127.0.0.1:5000" // in the client network
	patience       = 2 * time.Minute
)

// proxyPorts has HAProxy's addresses by the check of their servers.
var proxyPorts = map[string]string{
	"/primary": proxyAddress, "/replica": "127.0.0.1:5001", "/sync": "127.0.0.1:5002", "/async": "127.0.0.1:5003",
}

// usualProxyConfig has the timing that most installations of Patroni use. The lines of the servers follow it.
const usualProxyConfig = `listen %s
  bind %s
  mode tcp
  timeout connect 4s
  timeout check 5s
  timeout client 30m
  timeout server 30m
  option httpchk OPTIONS /%[1]s
  http-check expect status 200
  default-server check port 8008 inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
`

// patroniLab has the cluster shop under Patroni, with pgBackRest and behind HAProxy.
type patroniLab struct {
	*workstation
	lab     *hosts.Lab
	layout  patroniLayout
	members []hosts.Host // h1 to h3
	spare   hosts.Host   // h4, which runs etcd

	upgrades bool // so the order of timelines says nothing about that of primaries
}

// startPatroniHosts returns a lab that has Debian's Patroni installed, and nothing running. The last host is the spare.
func startPatroniHosts(t *testing.T, name string, count int) *patroniLab {
	t.Helper()
	config := hosts.Config{Name: labName(name), Sites: []int{count}, Bare: true, Packages: hosts.PeerPackages}
	lab, binary := startLab(t, config)
	p := &patroniLab{
		workstation: &workstation{T: t, testbed: containerTestbed{lab}, home: scenario.Home(lab), binary: binary},
		lab:         lab,
		members:     lab.Hosts()[:count-1],
		spare:       lab.Hosts()[count-1],
	}
	logs := diagnosticsDir(t)
	t.Cleanup(func() { p.saveLogs(logs) })
	return p
}

// newPatroniLab returns a lab whose cluster is healthy and has a backup. pgctl is not installed yet.
func newPatroniLab(t *testing.T, layout patroniLayout) *patroniLab {
	t.Helper()
	p := startPatroniHosts(t, "pgctl-adopt", 4)
	p.startCluster(layout)
	return p
}

// startCluster starts etcd, Patroni and HAProxy, and takes a backup with pgBackRest.
func (p *patroniLab) startCluster(layout patroniLayout) {
	p.Helper()
	p.layout = layout
	env := map[string]string{"LAYOUT": string(layout)}
	if layout == agedLayout {
		env["MAJOR"] = "17"
		p.addVersions("17", "18")
	}

	for _, h := range p.lab.Hosts() {
		p.copyNewestSoftware(h)
		p.configure(h, env)
	}
	p.dba(p.spare, "start-etcd")
	for _, h := range p.members {
		p.dba(h, "start-patroni")
	}
	p.awaitPatroni()
	p.startProxy()

	primary := p.primary()
	p.dba(primary, "create-app")
	p.dba(primary, "pgbackrest", "stanza-create")
	p.dba(primary, "pgbackrest", "backup", "--type=full")
	p.Log(p.dba(primary, "patronictl", "version"))
}

func (p *patroniLab) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// part runs a subtest. Its failure ends the test, since the next part needs a healthy cluster.
func (p *patroniLab) part(name string, test func(*patroniLab)) {
	passed := p.Run(name, func(t *testing.T) {
		sub := *p
		sub.workstation = &workstation{T: t, testbed: p.testbed, home: p.home, binary: p.binary}
		test(&sub)
	})
	if !passed {
		p.FailNow()
	}
}

// locally runs a command on this machine, which must succeed.
func (p *patroniLab) locally(program string, args ...string) {
	p.Helper()
	c := exec.CommandContext(p.Context(), program, args...)
	c.Dir = "/" // cp looks the parents up from there
	if out, err := c.CombinedOutput(); err != nil {
		p.Fatalf("run scripts/install-test-deps unstable and scripts/install-schemas: %v: %s", err, out)
	}
}

func (p *patroniLab) copyNewestSoftware(h hosts.Host) {
	for _, name := range []string{"unstable-patroni", "unstable-pgbackrest", "vip-manager"} {
		p.locally("cp", "-a", "--parents", testCache+"/"+name, h.Root())
	}
}

// addVersions installs major versions of PostgreSQL on all hosts.
func (p *patroniLab) addVersions(majors ...string) {
	for _, major := range majors {
		prefix := prefixOf(p.T, major)
		p.locally("cp", "-a", prefix, p.lab.SharedDir()+"/"+major)
		for _, h := range p.lab.Hosts() {
			p.on(h, "sh", "-c", linkVersionScript(major, prefix))
		}
	}
}

// configure installs testdata/dba with its variables.
func (p *patroniLab) configure(h hosts.Host, env map[string]string) {
	settings := fmt.Appendf(nil, "ADDRESS=%s\nETCD=%s\n", h.Address, p.spare.Address)
	for name, value := range env {
		settings = fmt.Appendf(settings, "%s=%s\n", name, value)
	}
	p.must(os.WriteFile(filepath.Join(h.Root(), "etc/dba.env"), settings, 0o644))
	p.must(os.WriteFile(filepath.Join(h.Root(), dbaPath), dbaScript, 0o755))
	p.must(p.lab.Sync(h))
}

func (p *patroniLab) startProxy() {
	haproxy, err := harness.NetworkTool("haproxy")
	p.must(err)
	config := []byte("global\n  maxconn 100\n")
	for check, address := range proxyPorts {
		config = fmt.Appendf(config, usualProxyConfig, check[1:], address)
		for _, h := range p.members {
			config = fmt.Appendf(config, "  server %s %s\n", h.Name, postgresAt(h))
		}
	}

	c := p.Command(p.Context(), haproxy, "-db", "-f", p.write("haproxy.conf", string(config)))
	p.must(c.Start())
	p.Cleanup(func() { _ = c.Wait() }) // killed with the test's context
}

func (p *patroniLab) saveLogs(dir string) {
	if !p.Failed() {
		return
	}
	for _, h := range p.lab.Hosts() {
		const script = "journalctl -o short-precise; " +
			"tail -n 300 /var/log/postgresql/*.log /var/lib/pgctl/instances/*/*/log/postgresql.log"
		out, _ := p.lab.Exec(context.WithoutCancel(p.Context()), h, "sh", "-c", script) // it may be off
		p.must(os.WriteFile(filepath.Join(dir, h.Name), []byte(out), 0o644))
	}
	p.Log("the logs are in", dir)
}

func (p *patroniLab) installPgctl() { p.must(scenario.Install(p.Context(), p.lab, p.binary)) }

// try runs a command as root on h, and returns its output.
func (p *patroniLab) try(h hosts.Host, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(p.Context(), slowly)
	defer cancel()
	out, err := p.lab.Exec(ctx, h, args...)
	if err != nil {
		err = fmt.Errorf("%s: %q: %w: %s", h.Name, args, err, out)
	}
	return strings.TrimSpace(out), err
}

// on is like try, but the command must succeed.
func (p *patroniLab) on(h hosts.Host, args ...string) string {
	p.Helper()
	out, err := p.try(h, args...)
	p.must(err)
	return out
}

func (p *patroniLab) dba(h hosts.Host, args ...string) string {
	p.Helper()
	return p.on(h, append([]string{dbaPath}, args...)...)
}

// keeps checks that a command of dba prints on each of the hosts the same before and after an action.
func (p *patroniLab) keeps(command string, all []hosts.Host, action func()) {
	p.Helper()
	before := map[string]string{}
	for _, h := range all {
		before[h.Name] = p.dba(h, command)
	}

	action()
	for _, h := range all {
		if after := p.dba(h, command); after != before[h.Name] {
			p.Errorf("the %s of %s has changed from\n%s\nto\n%s", command, h.Name, before[h.Name], after)
		}
	}
}

// awaitSQL waits until a query of the superuser on h returns want.
func (p *patroniLab) awaitSQL(h hosts.Host, query, want string) {
	p.Helper()
	p.poll(patience, fmt.Sprintf("%q to return %q on %s", query, want, h.Name), func() error {
		got, err := p.try(h, dbaPath, "sql", query)
		if err == nil && got != want {
			return fmt.Errorf("got %q", got)
		}
		return err
	})
}

func postgresAt(h hosts.Host) string { return h.Address.String() + ":5432" }

func patroniAt(h hosts.Host) string { return "http://" + h.Address.String() + ":8008" }

func appDSN(address string) string { return "postgres://app:app@" + address + "/app" }

func (p *patroniLab) connect(ctx context.Context, h hosts.Host) (*pgconn.PgConn, error) {
	config, err := pgconn.ParseConfig(appDSN(postgresAt(h)) + "?connect_timeout=2")
	if err != nil {
		return nil, err
	}
	config.DialFunc = p.Dial
	return pgconn.ConnectConfig(ctx, config)
}

// writable returns the members that admit the application and are not in recovery.
func (p *patroniLab) writable(ctx context.Context) (found []hosts.Host) {
	for _, h := range p.members {
		conn, err := p.connect(ctx, h)
		if err != nil {
			continue
		}
		if conn.ParameterStatus("in_hot_standby") == "off" {
			found = append(found, h)
		}
		_ = conn.Close(ctx)
	}
	return found
}

// primary waits for a member that passes HAProxy's check.
func (p *patroniLab) primary() (found hosts.Host) {
	p.Helper()
	p.poll(patience, "a primary", func() (err error) {
		for _, found = range p.members {
			err = p.callPatroni(found, http.MethodGet, "/primary", "", nil)
			if err == nil {
				break
			}
		}
		return err
	})
	return found
}

func (p *patroniLab) membersExcept(h hosts.Host) []hosts.Host {
	return slices.DeleteFunc(slices.Clone(p.members), func(other hosts.Host) bool { return other == h })
}

// callPatroni sends a request to port 8008 of h, and decodes the answer into result unless that is nil.
func (p *patroniLab) callPatroni(h hosts.Host, method, path, body string, result any) error {
	request, err := http.NewRequestWithContext(p.Context(), method, patroniAt(h)+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DialContext: p.Dial}}
	request.Close = true
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}

// patroniMember is a member's name in Patroni, and its host.
type patroniMember struct {
	name string
	host hosts.Host
}

// patroniRoles has the members of a healthy cluster.
type patroniRoles struct{ leader, sync, async patroniMember }

// awaitPatroni waits until Patroni is not paused, and PostgreSQL replicates as Patroni says.
func (p *patroniLab) awaitPatroni() (roles patroniRoles) {
	p.Helper()
	p.poll(patience, "a healthy cluster under Patroni", func() (err error) {
		roles, err = p.patroniRoles()
		if err != nil {
			return err
		}

		got, err := p.try(roles.leader.host, dbaPath, "sql",
			"SELECT sync_state, application_name FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 1")
		if want := "async|" + roles.async.name + "\nsync|" + roles.sync.name; err == nil && got != want {
			return fmt.Errorf("the standbys are %q, want %q", got, want)
		}
		return err
	})
	return roles
}

func (p *patroniLab) patroniRoles() (patroniRoles, error) {
	var cluster struct {
		Pause   bool
		Members []struct{ Name, Role, State, Host string }
	}
	if err := p.callPatroni(p.members[0], http.MethodGet, "/cluster", "", &cluster); err != nil {
		return patroniRoles{}, err
	}

	byRole := map[string]patroniMember{}
	for _, m := range cluster.Members {
		at := slices.IndexFunc(p.members, func(h hosts.Host) bool { return h.Address.String() == m.Host })
		if at >= 0 && (m.State == "running" || m.State == "streaming") {
			byRole[m.Role] = patroniMember{m.Name, p.members[at]}
		}
	}
	if cluster.Pause || len(byRole) != len(p.members) {
		return patroniRoles{}, fmt.Errorf("the cluster is %+v", cluster)
	}
	return patroniRoles{leader: byRole["leader"], sync: byRole["sync_standby"], async: byRole["replica"]}, nil
}

// underWrites runs an action while a client writes to address. Writes must then resume, with no row lost and never two
// primaries.
func (p *patroniLab) underWrites(address string, action func()) writer.Report {
	p.Helper()
	starting, cancel := context.WithTimeout(p.Context(), patience)
	defer cancel()
	client, err := writer.Start(starting, writer.Config{
		DSN: appDSN(address), Connections: 2, Interval: 20 * time.Millisecond, Dial: p.Dial,
	})
	p.must(err)
	defer client.Stop()
	stopWatching := p.watchForTwoPrimaries()
	defer stopWatching()

	p.must(harness.WaitForWrites(p.Context(), client, patience))
	action()
	p.must(harness.WaitForWrites(p.Context(), client, patience))

	report := client.Stop()
	var missing []int64
	p.poll(patience, "the rows", func() error { // HAProxy may still lead to a former primary
		missing, err = client.MissingAt(p.Context(), appDSN(address)+"?target_session_attrs=primary")
		return err
	})
	if len(missing) > 0 || (len(report.SplitBrain) > 0 && !p.upgrades) {
		p.Errorf("%d acknowledged rows are missing; split brain: %v", len(missing), report.SplitBrain)
	}
	p.Logf("%d rows, longest pause %.1f s", report.Acknowledged, report.LongestGap.Seconds())
	return report
}

// watchForTwoPrimaries asks the members directly, because HAProxy hides a primary whose health check fails.
func (p *patroniLab) watchForTwoPrimaries() (stop func()) {
	ctx, cancel := context.WithCancel(p.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for harness.Sleep(ctx, 500*time.Millisecond) == nil {
			// A single round can span a switchover.
			if found := p.writable(ctx); len(found) > 1 && slices.Equal(found, p.writable(ctx)) {
				p.Errorf("%s and %s are both primaries", found[0].Name, found[1].Name)
				return
			}
		}
	})

	return func() {
		cancel()
		watcher.Wait()
	}
}

func (p *patroniLab) powerCycle(h hosts.Host) {
	p.Helper()
	p.must(p.lab.Kill(p.Context(), h))
	p.must(p.lab.Start(p.Context(), h))
}

// failOver keeps the primary's host off until another member has taken over, and returns the pause of writes.
func (p *patroniLab) failOver() time.Duration {
	p.Helper()
	old := p.primary()
	report := p.underWrites(proxyAddress, func() { p.must(p.lab.Kill(p.Context(), old)) })
	p.must(p.lab.Start(p.Context(), old))
	return report.LongestGap
}
