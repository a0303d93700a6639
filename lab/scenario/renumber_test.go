package scenario_test

import (
	"bufio"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

const hostsGuide = "docs/guides/hosts.md"

// movable is the installation of docs/getting-started/production.md, whose host db-N is the lab's hN.
type movable struct {
	*workstation
	lab   *hosts.Lab
	hosts int
	list  string // hosts.yaml
	rows  int    // acknowledged in the table numbers
}

// newMovable installs n hosts with SSH keys of their own, and creates the cluster orders. The lab has a second network,
// whose only machine is off.
func newMovable(t *testing.T, name string, n int) *movable {
	t.Helper()
	requireFullLab(t)
	lab, binary := startLab(t, hosts.Config{Name: labName(name), Sites: []int{n, 1}, Bare: true})
	createAdmin(t, lab)
	m := &movable{workstation: newWorkstation(t, containerTestbed{lab}, binary), lab: lab, hosts: n}
	m.powerOff(n + 1)

	list, orders := documentedFiles(t, lab)
	m.list = list
	for i := 1; i <= n; i++ {
		m.exec(i, "rm /etc/ssh/ssh_host_*; ssh-keygen -A; systemctl try-restart ssh")
		m.shellAt(lossAddress(i), "install -d -m 1777 "+hosts.SharedMount+"/backups")
		if i > 3 {
			m.list += fmt.Sprintf("  - {name: db-%d, address: %s, server: never}\n", i, lossAddress(i))
		}
	}

	m.up()
	m.mustRun("apply", "-f", m.write("orders.yaml", orders), "--yes")
	m.checkRows()
	return m
}

func (m *movable) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *movable) host(n int) hosts.Host { return m.lab.Hosts()[n-1] }

func (m *movable) exec(n int, command string) string {
	m.Helper()
	out, err := m.lab.Exec(m.Context(), m.host(n), "sh", "-c", command)
	m.must(err)
	return out
}

func (m *movable) upArgs() []string { return []string{"up", "-f", m.write("hosts.yaml", m.list)} }

func (m *movable) up(options ...string) string {
	m.Helper()
	out := m.mustRunSSH(append(m.upArgs(), options...)...)
	m.Log(out)
	return out
}

func (m *movable) powerOff(numbers ...int) {
	m.Helper()
	for _, n := range numbers {
		m.must(m.lab.Sync(m.host(n)))
		m.must(m.lab.Kill(m.Context(), m.host(n)))
	}
}

// bootAs starts a host under another address, and lists that.
func (m *movable) bootAs(n int, address string) {
	m.Helper()
	h, err := m.lab.SetAddress(m.host(n), netip.MustParseAddr(address))
	m.must(err)
	m.must(m.lab.Start(m.Context(), h))
	m.listAs(n, address)
}

func (m *movable) listAs(n int, address string) {
	entry := fmt.Sprintf("{name: db-%d, address: ", n)
	before, rest, _ := strings.Cut(m.list, entry)
	m.list = before + entry + address + rest[strings.IndexAny(rest, ",}"):]
}

// primary returns the number of the primary's host.
func (m *movable) primary() int {
	m.Helper()
	var detail api.ClusterDetail
	m.getJSON(&detail, "show", "orders")
	for _, i := range detail.Instances {
		if i.Incarnation == detail.Leadership.Primary {
			return int(i.Host[len(i.Host)-1] - '0')
		}
	}
	m.Fatal("orders has no primary")
	return 0
}

// checkRows commits a row through the address that pgctl dsn prints, and checks that all earlier ones exist.
func (m *movable) checkRows() {
	m.Helper()
	var found int
	m.poll(90*time.Second, "a commit", func() (err error) {
		found, err = m.insert(m.rows + 1)
		return err
	})

	m.rows++
	if found != m.rows {
		m.Fatalf("%d of %d rows are left", found, m.rows)
	}
}

// insert commits a row on a connection that verifies the server's certificate, and returns the number of rows.
func (m *movable) insert(n int) (rows int, err error) {
	dsn, err := m.command("dsn", "orders", "--driver", "pgx", "--user", "app").Output()
	if err != nil {
		return 0, err
	}
	password, err := m.command("role", "password", "orders", "app").Output()
	if err != nil {
		return 0, err
	}
	address, err := url.Parse(strings.TrimSpace(string(dsn)))
	if err != nil {
		return 0, err
	}

	address.User = url.UserPassword("app", strings.TrimSpace(string(password)))
	query := address.Query()
	query.Set("sslmode", "verify-full")
	query.Set("sslrootcert", filepath.Join(m.home, ".config/pgctl/prod/ca.pem"))
	address.RawQuery = query.Encode()
	config, err := pgx.ParseConfig(address.String())
	if err != nil {
		return 0, err
	}
	config.DialFunc = m.Dial
	conn, err := pgx.ConnectConfig(m.Context(), config)
	if err != nil {
		return 0, err
	}
	defer conn.Close(m.Context())

	const insert = "create table if not exists numbers (n int primary key); " +
		"insert into numbers values (%d) on conflict (n) do update set n = excluded.n"
	if _, err := conn.Exec(m.Context(), fmt.Sprintf(insert, n)); err != nil {
		return 0, err
	}
	return rows, conn.QueryRow(m.Context(), "select count(*) from numbers").Scan(&rows)
}

// awaitProblems waits until orders has exactly the given problems, in any order.
func (m *movable) awaitProblems(want ...model.ProblemCode) {
	m.Helper()
	m.poll(90*time.Second, fmt.Sprint("the problems ", want), func() error {
		out, _ := m.command("status", "orders", "-o", "json").Output() // it fails if there are problems
		var status api.ClusterStatus
		if err := harness.DecodeOutput(out, &status); err != nil || status.Name == "" {
			return fmt.Errorf("%w: %s", err, out)
		}

		var got []model.ProblemCode
		for _, p := range status.Problems {
			got = append(got, p.Code)
		}
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("%+v", status.Problems)
		}
		return nil
	})
}

// checkSettled checks that all hosts, the Raft group and the workstation have the current addresses, that no row is
// lost, and that nothing was restored, replaced or left to do.
func (m *movable) checkSettled(problems ...model.ProblemCode) {
	m.Helper()
	m.checkRows()
	m.awaitProblems(problems...)

	servers := m.mustRun("system", "raft", "list")
	context, err := os.ReadFile(filepath.Join(m.home, ".config/pgctl/config.toml"))
	m.must(err)
	for n := 1; n <= 3; n++ {
		address := m.host(n).Address.String()
		isListed := func(line string) bool {
			return strings.HasPrefix(line, fmt.Sprint("db-", n)) && strings.Contains(line, address+":7433")
		}
		if !slices.ContainsFunc(strings.Split(servers, "\n"), isListed) {
			m.Errorf("db-%d is no server at %s:\n%s", n, address, servers)
		}
		if !strings.Contains(string(context), address+":7432") {
			m.Errorf("the context lacks %s:\n%s", address, context)
		}
	}

	current := 0
	for n := 1; n <= m.hosts; n++ {
		current += strings.Count(string(context), m.host(n).Address.String()+":7432")
	}
	if current != strings.Count(string(context), ":7432") {
		m.Errorf("the context has former addresses:\n%s", context)
	}

	m.wantNoEvent(model.EventStoreRecovered, model.EventServerRemoved, model.EventServerLeft, model.EventHostDuplicated)
	if plan := m.mustRunSSH(append(m.upArgs(), "--dry-run")...); strings.Count(plan, "nothing") != m.hosts {
		m.Errorf("another pgctl up has work to do:\n%s", plan)
	}
}

func (m *movable) wantNoEvent(kinds ...model.EventKind) {
	m.Helper()
	events := m.mustRun("events", "--limit", "1000", "-o", "json")
	for _, kind := range kinds {
		if strings.Contains(events, `"`+kind.String()+`"`) {
			m.Errorf("there is an event %s:\n%s", kind, m.mustRun("events", "--limit", "1000"))
		}
	}
}

// wantOutput runs pgctl, and checks its output whether or not it succeeds.
func (m *movable) wantOutput(want string, args ...string) {
	m.Helper()
	out, _ := m.run(args...)
	if m.Log(out); !strings.Contains(out, want) {
		m.Errorf("the output of pgctl %v lacks %q", args, want)
	}
}

// interruptUp kills pgctl up when it prints a line with the given text.
func (m *movable) interruptUp(at string) {
	m.Helper()
	up := m.command(append(m.upArgs(), "--yes", "--ssh-config", filepath.Join(m.home, "ssh-config"))...)
	progress, err := up.StderrPipe()
	m.must(err)
	m.must(up.Start())

	for lines := bufio.NewScanner(progress); lines.Scan(); {
		if strings.Contains(lines.Text(), at) {
			m.must(up.Process.Kill())
			_ = up.Wait() // it was killed
			return
		}
	}
	m.Fatalf("pgctl up has ended without %q: %v", at, up.Wait())
}

// TestAllHostsMove follows docs/guides/hosts.md. Then it moves the hosts to another subnet, a majority first.
func TestAllHostsMove(t *testing.T) {
	m := newMovable(t, "pgctl-move", 3)

	m.powerOff(1, 2, 3)
	for n := 1; n <= 3; n++ {
		m.bootAs(n, fmt.Sprint("10.77.1.2", n))
	}
	m.wantOutput("new addresses", "status")
	m.wantOutput("if the host has moved", "status", "--address", "10.77.1.21:7432")
	if state := m.exec(1, "systemctl status pgctl"); !strings.Contains(state, "does not have 10.77.1.11") {
		t.Errorf("the daemon does not say why it waits:\n%s", state)
	}
	m.checkShown(hostsGuide, "pgctl up -f hosts.yaml --dry-run", m.up("--dry-run"))

	m.exec(2, "sed -i 's/10.77.1.1/10.77.1.2/g' /etc/pgctl/pgctl.toml; systemctl restart pgctl") // as people try
	m.up()
	m.checkSettled()

	m.powerOff(1, 2, 3)
	m.bootAs(1, "10.77.2.31")
	m.expectRefusal("without a majority", m.upArgs()...)
	m.bootAs(2, "10.77.2.32")
	m.interruptUp("start pgctl.service")
	if out := m.up(); !strings.Contains(out, "are in no subnet") || !strings.Contains(out, "db-3 does not answer") {
		t.Error("the plan does not mention the virtual IPs or db-3")
	}
	m.checkRows()

	m.bootAs(3, "10.77.2.33")
	m.up()
	m.checkSettled("vip-unallocated")
	m.wantOutput("no pool", "status")

	m.list = strings.Replace(m.list, "10.77.1.100-10.77.1.149", "10.77.2.100-10.77.2.149", 1)
	m.up()
	m.checkSettled()
	m.wantOutput("10.77.2.100", "dsn", "orders")
}

// TestSomeHostsMove renumbers hosts while the others have a quorum, and then all without a reboot.
func TestSomeHostsMove(t *testing.T) {
	m := newMovable(t, "pgctl-swap", 4)

	// A host that is no server inherits the address of one that is.
	n := min(m.primary(), 3)
	m.powerOff(n, 4)
	m.bootAs(4, lossAddress(n))
	m.bootAs(n, "10.77.1.41")
	m.up()
	m.checkSettled()

	a, b := n%3+1, (n+1)%3+1
	unchanged := m.write("unchanged.yaml", m.list)
	m.powerOff(a, b)
	m.bootAs(a, lossAddress(b))
	m.bootAs(b, lossAddress(a))
	m.up()
	m.checkSettled()
	m.expectRefusal(fmt.Sprintf("is host db-%d", a), "up", "-f", unchanged)

	for i := 1; i <= 4; i++ {
		m.renumberLive(i, netip.MustParseAddr(fmt.Sprint("10.77.1.5", i)))
	}
	m.up()
	m.checkSettled()
}

// renumberLive changes the address of a running host, and lists the new one. The lab's router derives MAC addresses
// from IP addresses.
func (m *movable) renumberLive(n int, address netip.Addr) {
	m.Helper()
	m.exec(n, fmt.Sprintf(`set -e
		ip address flush dev host0
		ip link set host0 address 02:77:0a:4d:01:%02x
		ip address add %s/24 dev host0
		ip neighbour replace 10.77.1.1 lladdr 02:77:0a:4d:01:01 dev host0 nud permanent
		ip route replace default via 10.77.1.1`, address.As4()[3], address))
	_, err := m.lab.SetAddress(m.host(n), address)
	m.must(err)
	m.listAs(n, address.String())
}

// TestDuplicateHost boots a clone of the primary's host beside it, with another address and with the same.
func TestDuplicateHost(t *testing.T) {
	m := newMovable(t, "pgctl-twin", 3)
	n := m.primary()
	m.must(m.lab.Snapshot(t.Context(), "night", m.host(n)))
	m.checkRows()

	m.exec(n, "systemctl restart pgctl")
	m.powerOff(n%3 + 1)
	m.must(m.lab.Start(t.Context(), m.host(n%3+1)))
	m.checkSettled()

	clone, err := m.lab.Duplicate(t.Context(), "night", m.host(n), netip.MustParseAddr("10.77.1.32"))
	m.must(err)
	m.must(m.lab.Start(t.Context(), clone))
	m.awaitProblems("duplicate-host")
	m.wantOutput("power off the machine at 10.77.1.32", "status")
	m.wantOutput("two machines report as host", "doctor")
	m.wantOutput("duplicate-host", "host", "list")
	m.wantOutput("two machines report as host", "events")
	m.listAs(n, "10.77.1.32")
	m.expectRefusal("still answers at its old address", m.upArgs()...)
	m.exec(n, "systemctl stop pgctl") // its primary goes on
	m.expectRefusal("still answers at its old address", m.upArgs()...)
	m.exec(n, "systemctl start pgctl")
	m.listAs(n, lossAddress(n))
	m.checkRows()
	m.checkKeptOut(clone)

	const unmark = "systemctl stop pgctl; rm /var/lib/pgctl/duplicate; sync -f /var/lib/pgctl"
	_, err = m.lab.Exec(t.Context(), clone, "sh", "-c", unmark)
	m.must(err)
	m.must(m.lab.Kill(t.Context(), clone))
	m.awaitProblems()

	m.must(m.lab.ShareAddress(clone, m.host(n)))
	m.must(m.lab.Start(t.Context(), clone))
	m.poll(time.Minute, "the problem", func() error {
		if out, _ := m.run("status"); !strings.Contains(out, "both from "+lossAddress(n)) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	m.checkKeptOut(clone)

	// The clone must not take over when the original is away.
	m.powerOff(n)
	m.checkRows()
	m.checkKeptOut(clone)
	m.must(m.lab.Kill(t.Context(), clone))
	m.must(m.lab.Start(t.Context(), m.host(n)))
	m.checkRows()
	m.awaitProblems()
}

// checkKeptOut checks that a machine knows that it is a duplicate, and has neither PostgreSQL nor Raft running.
func (m *movable) checkKeptOut(h hosts.Host) {
	m.Helper()
	const check = `systemctl status pgctl | grep 'Status:.*is the second one' &&
		! systemctl is-active 'pgctl-postgres@*' && ! ss -ltn | grep :7433`
	m.poll(time.Minute, h.Name+" to stay out", func() error {
		_, err := m.lab.Exec(m.Context(), h, "sh", "-c", check)
		return err
	})
}

// TestReturningDuplicateStandsDown lets a clone take a host over while the original is cut off.
func TestReturningDuplicateStandsDown(t *testing.T) {
	m := newMovable(t, "pgctl-back", 3)
	n := m.primary()
	original := m.host(n)
	m.must(m.lab.Snapshot(t.Context(), "night", original))
	clone, err := m.lab.Duplicate(t.Context(), "night", original, netip.MustParseAddr("10.77.1.32"))
	m.must(err)

	m.must(m.lab.Freeze(t.Context(), original))
	m.checkRows()
	m.must(m.lab.ShareAddress(clone, original))
	m.must(m.lab.Start(t.Context(), clone))
	m.awaitProblems()

	m.must(m.lab.Thaw(t.Context(), original))
	m.checkKeptOut(original)
	m.must(m.lab.Kill(t.Context(), original))
	m.checkRows()
	m.awaitProblems()
}
