package scenario_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
)

// machineNames are the virtual machines of lab/vagrant.
var machineNames = []string{"h1", "h2", "h3"}

// machineTimeout limits every wait. An emulated CPU on a busy workstation needs minutes to boot.
const machineTimeout = 20 * time.Minute

// vagrantTestbed uses the machines of lab/vagrant, from inside the namespaces of scripts/test-vagrant.
type vagrantTestbed struct{ net.Dialer }

func (vagrantTestbed) Command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

// Power stops all CPUs before it ends the first QEMU, so that no machine outlives another by much.
func (vagrantTestbed) Power(ctx context.Context, on bool, names ...string) error {
	if on {
		return virsh(ctx, "start", names...)
	}
	if err := virsh(ctx, "suspend", names...); err != nil {
		return err
	}
	return virsh(ctx, "destroy", names...)
}

func (g vagrantTestbed) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return g.DialContext(ctx, network, address)
}

func (vagrantTestbed) Key() string { return filepath.Join(os.Getenv("PGCTL_VAGRANT_BOX"), "key") }

// virsh applies one of its commands to machines, in one connection.
func virsh(ctx context.Context, command string, names ...string) error {
	script := command + " " + strings.Join(names, "; "+command+" ")
	if out, err := exec.CommandContext(ctx, "virsh", "-q", script).CombinedOutput(); err != nil || len(out) > 0 {
		return fmt.Errorf("virsh %s: %v: %s", script, err, out)
	}
	return nil
}

// machines is a workstation for the virtual machines. Its home directory lasts as long as they do.
type machines struct{ *workstation }

func newMachines(t *testing.T, binary string) machines {
	t.Helper()
	w := &workstation{T: t, testbed: vagrantTestbed{}, home: os.Getenv("PGCTL_VAGRANT_HOME"), binary: binary}
	// A login takes an emulated CPU seconds, so the commands for a machine share one.
	w.configure("ControlMaster auto", "ControlPersist 10m", "ControlPath /run/ssh-%h")
	return machines{w}
}

func (m machines) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

// await is poll with pauses that leave the CPU to the machines.
func (m machines) await(what string, check func() error) {
	m.Helper()
	m.poll(machineTimeout, what, func() error {
		err := check()
		if err != nil {
			time.Sleep(8 * time.Second)
		}
		return err
	})
}

func (m machines) awaitHealthy() {
	m.Helper()
	m.await("all clusters to become healthy", func() error {
		if out, err := m.run("status"); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
}

const readBootID = "cat /proc/sys/kernel/random/boot_id"

// bootIDs returns the IDs of the current boot, by machine.
func (m machines) bootIDs(names ...string) map[string]string {
	m.Helper()
	ids := map[string]string{}
	for _, name := range names {
		ids[name] = m.shell(name, readBootID)
	}
	return ids
}

// awaitBoot waits until the machines accept logins in a later boot.
func (m machines) awaitBoot(before map[string]string) {
	m.Helper()
	for name, id := range before {
		m.await(name+" to boot", func() error {
			_ = exec.CommandContext(m.Context(), "ssh", "-F", filepath.Join(m.home, "ssh-config"), "-O", "exit",
				addressOf(name)).Run() // the shared connection is dead, if there is one
			now, err := m.tryShell(addressOf(name), readBootID)
			if err != nil || now == id {
				return fmt.Errorf("%v: %s", err, now)
			}
			return nil
		})
	}
}

// powerOff cuts the power of machines. The returned function restores it, and checks that they have lost a write
// that was only in the page cache.
func (m machines) powerOff(names ...string) (powerOn func()) {
	m.Helper()
	before := m.bootIDs(names...)
	for _, name := range names {
		m.shell(name, `sysctl -q vm.dirty_writeback_centisecs=0
			echo synced | dd status=none of=/var/tmp/witness conv=fsync
			echo cached | dd status=none of=/var/tmp/witness conv=notrunc`)
	}
	m.must(m.Power(m.Context(), false, names...))
	return func() {
		m.Helper()
		m.must(m.Power(m.Context(), true, names...))
		m.awaitBoot(before)
		for _, name := range names {
			if found := m.shell(name, "cat /var/tmp/witness"); found != "synced\n" {
				m.Errorf("%s did not lose its page cache: the file has %q", name, found)
			}
		}
	}
}

// apply applies a manifest and waits for it to take effect.
func (m machines) apply(manifest string) {
	m.Helper()
	m.mustRun("apply", "-f", m.write("cluster.yaml", manifest), "--yes", "--timeout", machineTimeout.String())
}

func (m machines) detail(cluster string) (detail api.ClusterDetail) {
	m.Helper()
	m.await("cluster "+cluster, func() error {
		out, err := m.command("show", cluster, "-o", "json").Output()
		if err != nil {
			return err
		}
		detail = api.ClusterDetail{}
		return harness.DecodeOutput(out, &detail)
	})
	return detail
}

// primary returns the machine of a cluster's primary.
func (m machines) primary(cluster string) (host string) {
	m.Helper()
	m.await("a primary of "+cluster, func() error {
		_, host = harness.Primary(m.detail(cluster))
		if host == "" {
			return fmt.Errorf("%s has none", cluster)
		}
		return nil
	})
	return host
}

// movePrimary switches over to the instance on a machine, unless that is the primary.
func (m machines) movePrimary(cluster, host string) {
	m.Helper()
	for _, i := range m.detail(cluster).Instances {
		if i.Host == host && m.primary(cluster) != host {
			m.mustRun("switchover", cluster, "--to", i.Name, "--yes")
		}
	}
	m.awaitHealthy()
}

func (m machines) dsn(cluster string) string {
	m.Helper()
	address, err := url.Parse(strings.TrimSpace(m.mustRun("dsn", cluster, "--driver", "pgx", "--user", "app")))
	m.must(err)
	address.User = url.UserPassword("app", strings.TrimSpace(m.mustRun("role", "password", cluster, "app")))
	return address.String()
}

// load is a writer on one cluster.
type load struct {
	*writer.Writer
	m       machines
	cluster string
}

// startLoad returns once the cluster has acknowledged rows.
func (m machines) startLoad(cluster string) load {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), machineTimeout)
	defer cancel()
	w, err := writer.Start(ctx, writer.Config{
		DSN: m.dsn(cluster), Interval: 400 * time.Millisecond,
		ConnectTimeout: 20 * time.Second, WriteTimeout: 20 * time.Second,
	})
	m.must(err)
	m.Cleanup(func() { w.Stop() })
	l := load{w, m, cluster}
	l.awaitWrites()
	return l
}

func (l load) awaitWrites() {
	l.m.Helper()
	l.m.must(harness.WaitForWrites(l.m.Context(), l.Writer, machineTimeout))
}

// awaitFailover waits until a machine other than failed has the primary and acknowledges rows.
func (l load) awaitFailover(failed string) {
	l.m.Helper()
	l.m.await("a failover", func() error {
		if l.m.primary(l.cluster) == failed {
			return fmt.Errorf("the primary is still on %s", failed)
		}
		return nil
	})
	l.awaitWrites()
}

// verify waits for health and more rows, stops the writer, and checks for lost rows and split brain.
func (l load) verify() {
	l.m.Helper()
	l.m.awaitHealthy()
	l.awaitWrites()
	report := l.Stop()
	var missing []int64
	l.m.await("the rows of "+l.cluster, func() (err error) {
		missing, err = l.Missing(l.m.Context())
		return err
	})
	if len(missing) > 0 || len(report.SplitBrain) > 0 {
		l.m.Errorf("%s lacks the acknowledged rows %v; split brain: %v", l.cluster, missing, report.SplitBrain)
	}
	l.m.Logf("%s: %d rows acknowledged, %d lost, %d commits failed, longest gap %.1f s",
		l.cluster, report.Acknowledged, len(missing), report.Unknown, report.LongestGap.Seconds())
}
