package scenario_test

import (
	"bufio"
	"context"
	"encoding/json"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/hosts"
)

// TestConsoleOnRealHosts checks in Chromium what the playground lacks: virtual IPs, and partitions.
func TestConsoleOnRealHosts(t *testing.T) {
	requireFullLab(t)
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-ui"), Sites: []int{3}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	w.listHosts(1, 2, 3) // for their SSH keys
	w.shellAt(lossAddress(1), "install -d -m 1777 "+hosts.SharedMount+"/backups")
	list, orders := documentedFiles(t, lab)
	w.mustRunSSH("up", "-f", w.write("hosts.yaml", list))
	w.mustRun("system", "setting", "set", "db_hosted_zone", "db.example.org")
	w.mustRun("apply", "-f", w.write("orders.yaml", orders), "--yes")

	var status api.ClusterDetail
	w.getJSON(&status, "show", "orders")
	primary := status.Instances[slices.IndexFunc(status.Instances, func(i api.InstanceDetail) bool {
		return i.Name == status.OpenPrimary()
	})]
	n := int(primary.Host[len("db-")] - '0')
	b := browser.StartWith(t, func(args ...string) *exec.Cmd { return w.Command(context.Background(), args...) })
	b.Open(w.startConsole(lossAddress(n), "orders"))
	b.Click(`find("button", "Include the password")`)
	viaVIP := connectionString(t, b, "vip", "@10.77.1.100:")
	viaName := connectionString(t, b, "dns", "@orders.acme.db.example.org:")
	other := lossAddress(n%3 + 1)
	w.commitAt(viaVIP, other)
	w.commitAt(viaName, other)

	// The console's host had the primary. The other side fails over, and serves.
	all := lab.Hosts()
	others := slices.Delete(slices.Clone(all), n-1, n)
	if err := lab.Cut(t.Context(), all[n-1], others, hosts.BothWays, hosts.Ports{}); err != nil {
		t.Fatal(err)
	}
	b.Await(`find(".notice", "No Raft quorum") && $$(".menu button").every((button) => button.disabled)`)
	w.commitAt(viaName, other)
	b.Await(`$(".heading .badge").innerText == "Unknown" && !find(".instance .status", "Accepts clients")`)
	b.Screenshot("partition")

	if err := lab.Heal(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.Await(`$(".heading .badge").innerText == "Healthy"`)
	b.Await(`!$(".instance.is-primary").innerText.includes(%q)`, primary.Name)
	w.commitAt(viaVIP, other)
}

// startConsole runs pgctl ui for the daemon at an IP address, and returns the link to the page of a cluster.
func (w *workstation) startConsole(address, cluster string) string {
	c := w.command("ui", cluster, "--no-browser", "--address", address+":7432")
	output, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = c.Wait() }) // the end of the test kills it

	link, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		w.Fatal(err)
	}
	return strings.TrimSpace(link)
}

// connectionString chooses a kind of address under Connect, and returns the string for pgx once it contains want.
func connectionString(t *testing.T, b *browser.Browser, via, want string) (dsn string) {
	for label, value := range map[string]string{"Address": via, "Driver": "pgx"} {
		b.Eval(`((e) => (e.value = %q, e.dispatchEvent(new Event("change"))))($("[aria-label=%s]"))`, value, label)
	}
	b.Await(`((text) => text.includes(%q) && /app:\w/.test(text) && !text.includes("keepalives"))(
		$(".code pre").innerText)`, want)
	if err := json.Unmarshal([]byte(b.Eval(`$(".code pre").innerText`)), &dsn); err != nil {
		t.Fatal(err)
	}
	return dsn
}

// commitAt waits until a write succeeds. The daemon at the IP address nameServer resolves names.
func (w *workstation) commitAt(dsn, nameServer string) {
	w.Helper()
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		w.Fatal(err)
	}
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return w.Dial(ctx, "tcp", nameServer+":7453")
	}}
	config.LookupFunc = resolver.LookupHost
	config.DialFunc = w.Dial

	w.poll(time.Minute, "a commit at "+config.Host, func() error {
		ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
		defer cancel()
		conn, err := pgx.ConnectConfig(ctx, config)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		_, err = conn.Exec(ctx, "create table if not exists visits (); insert into visits default values")
		return err
	})
}
