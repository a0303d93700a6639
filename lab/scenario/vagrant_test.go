package scenario_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/system/selinux"
)

// TestVirtualMachines runs what containers cannot show, on machines with kernels and disks of their own. Every step
// needs the first, and the others can be repeated.
func TestVirtualMachines(t *testing.T) {
	if os.Getenv("PGCTL_VAGRANT_HOME") == "" {
		t.Skip("needs virtual machines; run make vagrant-test")
	}
	binary, err := filepath.Abs("../../bin/pgctl")
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name string
		run  func(machines)
	}{
		{"install", machines.install},
		{"watchdog", machines.checkWatchdog},
		{"power-off", machines.checkPowerOff},
		{"pause", machines.checkPause},
		{"lvm", machines.checkLVM},
		{"reboot", machines.checkReboot},
		{"nfs", machines.checkNFS},
		{"selinux", machines.checkSELinux},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			m := newMachines(t, binary)
			defer m.explainFailure()
			if step.name != "install" {
				m.awaitHealthy()
			}
			step.run(m)
		})
		if !passed {
			return
		}
	}
}

func (m machines) explainFailure() {
	if m.Failed() {
		status, _ := m.run("status")
		events, _ := m.run("events")
		m.Logf("%s\n%s", status, events)
	}
}

// shopWith returns the manifest of the cluster on the root file systems, with the content of spec.pgctl.
func shopWith(extensions string) string { return manifest("shop") + "  pgctl: {" + extensions + "}\n" }

// vaultOf returns the manifest of the cluster on logical volumes of the given size.
func vaultOf(gibibytes int) string {
	return strings.Replace(manifest("vault"), "size: 1Gi", fmt.Sprintf("size: %dGi, storageClass: lvm", gibibytes), 1)
}

// install runs pgctl up on machines without PostgreSQL.
func (m machines) install() {
	list := "installation: machines\nbackups: none\nhosts:\n"
	for n, name := range machineNames {
		found := m.shell(name, `vgs data >/dev/null 2>&1 || vgcreate data /dev/vdb >/dev/null || exit
			[ -e /etc/pgctl ] || ls -d /usr/lib/postgresql /usr/sbin/pgbouncer /sbin/mkfs.xfs 2>/dev/null || true`)
		if found != "" {
			m.Fatalf("the box already has %s", found)
		}
		list += fmt.Sprintf("  - {name: %s, address: %s, dataCenter: %c, pools: {lvm: {type: lvm, volumeGroup: data}}}\n",
			name, addressOf(name), 'a'+n)
	}
	m.mustRunSSH("up", "-f", m.write("hosts.yaml", list))
	if os.Getenv("PGCTL_VAGRANT_CPUS") == "emulated" {
		m.mustRun("system", "setting", "set", "failover.host_timeout", "5s")
	}
	m.apply(shopWith(""))
	m.startLoad("shop").verify()
	m.Log(m.shell("h1", "uname -r; dpkg-query -W systemd postgresql-15 pgbouncer lvm2 xfsprogs nfs-kernel-server"))
}

func (m machines) checkPowerOff() {
	l := m.startLoad("shop")
	host := m.primary("shop")
	powerOn := m.powerOff(host)
	l.awaitFailover(host)
	powerOn()
	l.verify()
}

// checkPause stops the primary's machine together with its clocks, so that it wakes up as a primary that has missed
// nothing.
func (m machines) checkPause() {
	l := m.startLoad("shop")
	host := m.primary("shop")
	m.whilePaused(host, func() { l.awaitFailover(host) })
	l.verify()
}

func (m machines) whilePaused(host string, do func()) {
	m.Helper()
	m.must(virsh(m.Context(), "suspend", host))
	defer func() { m.must(virsh(m.Context(), "resume", host)) }()
	do()
}

// checkWatchdog uses read fencing, which needs a lease like lease mode but may lose no row.
func (m machines) checkWatchdog() {
	for _, name := range machineNames {
		m.shell(name, `echo 'watchdog = "required"' >/etc/pgctl/local.toml && systemctl restart pgctl-guard pgctl`)
	}
	m.awaitHealthy()
	before := m.bootIDs(machineNames...)
	l := m.startLoad("shop")
	m.apply(shopWith("durability: {readFencing: true}"))
	for _, host := range []string{"h1", "h2"} {
		m.movePrimary("shop", host)
		m.awaitWatchdog(host)
	}

	// After a panic the kernel spins forever, so only the device can reset the machine.
	l.awaitWrites()
	m.shell("h2", "sysctl -q kernel.panic=0 && systemd-run -q --on-active=1 --timer-property=AccuracySec=1ms "+
		"sh -c 'echo c >/proc/sysrq-trigger'")
	m.awaitBoot(map[string]string{"h2": before["h2"]})
	l.awaitFailover("h2")
	m.awaitHealthy()

	m.apply(shopWith(""))
	m.awaitWatchdog("")
	l.verify()
	for name, id := range m.bootIDs("h1", "h3") {
		if id != before[name] {
			m.Errorf("%s was reset too", name)
		}
	}
}

// awaitWatchdog waits until the device runs on the given machine and on no other.
func (m machines) awaitWatchdog(host string) {
	m.Helper()
	for _, name := range machineNames {
		want := "i6300ESB timer\ninactive\n"
		if name == host {
			want = "i6300ESB timer\nactive\n5\n"
		}
		m.await("the watchdog of "+name, func() error {
			found := m.shell(name, "cd /sys/class/watchdog/watchdog0 && cat identity state timeout")
			if !strings.HasPrefix(found, want) {
				return fmt.Errorf("want %q, found %q", want, found)
			}
			return nil
		})
	}
}

// vault returns the cluster on logical volumes, and creates it if necessary.
func (m machines) vault() api.ClusterDetail {
	m.Helper()
	if !strings.Contains(m.mustRun("list"), "vault") {
		m.apply(vaultOf(1))
	}
	return m.detail("vault")
}

// checkLVM grows the volumes by 1 GiB while PostgreSQL runs on them.
func (m machines) checkLVM() {
	size, err := strconv.Atoi(strings.TrimSuffix(m.vault().Cluster.Spec.VolumeSize, "Gi"))
	m.must(err)
	size++
	const postmaster = "head -1 /var/lib/pgctl/volumes/vault-?/pgctl/instances/vault-?/*/pgdata/postmaster.pid"
	l := m.startLoad("vault")
	running := map[string]string{}
	for _, name := range machineNames {
		running[name] = m.shell(name, postmaster)
	}
	m.apply(vaultOf(size))
	for _, name := range machineNames {
		found := m.shell(name, `cd /proc/$(`+postmaster+`)/cwd && set -- $(df -BG --output=source,fstype,size . | tail -1)
			echo $2 $3 $(lvs --noheadings --units g -o vg_name,lv_size $1)`)
		if want := fmt.Sprintf("xfs %dG data %[1]d.00g\n", size); found != want {
			m.Errorf("PostgreSQL on %s runs on %q, want %q", name, found, want)
		}
		if m.shell(name, postmaster) != running[name] {
			m.Errorf("PostgreSQL on %s was restarted", name)
		}
	}
	l.verify()
}

// checkReboot reboots all machines at once, and then cuts the power of all. No standby can then make up for a commit
// that was only in memory.
func (m machines) checkReboot() {
	m.vault()
	shop := m.startLoad("shop")
	vault := m.startLoad("vault")
	before := m.bootIDs(machineNames...)
	var all sync.WaitGroup
	for _, name := range machineNames {
		all.Go(func() { _, _ = m.tryShell(addressOf(name), "systemctl --no-block reboot") }) // it may end the session
	}
	all.Wait()
	m.awaitBoot(before)
	shop.verify()
	vault.verify()

	shop = m.startLoad("shop")
	vault = m.startLoad("vault")
	m.powerOff(machineNames...)()
	shop.verify()
	vault.verify()
}

const (
	nfsServer = `mkdir -p /srv/export /etc/exports.d && install -d -m 1777 /srv/export/pgctl
		echo '/srv/export 10.77.0.0/16(rw,sync,root_squash,no_subtree_check)' >/etc/exports.d/lab.exports
		systemctl enable --quiet --now nfs-server`
	nfsClient = `mkdir -p /mnt/backups
		grep -q nfs /etc/fstab || echo '10.77.2.11:/srv/export /mnt/backups nfs4 hard,bg,nofail 0 0' >>/etc/fstab
		mountpoint -q /mnt/backups || mount /mnt/backups 2>/dev/null
		stat -f -c %T /mnt/backups/pgctl`
)

// checkNFS keeps the repository on h3, with root squashed. It pauses h3 while that has the primary, so the failover
// must do without the repository, on which every access hangs. A restore must then have all rows.
func (m machines) checkNFS() {
	m.shell("h3", nfsServer)
	for _, name := range machineNames {
		if found := m.shell(name, nfsClient); found != "nfs\n" {
			m.Fatalf("the repository of %s is on %s", name, found)
		}
	}
	l := m.startLoad("shop")
	m.apply(shopWith("backup: {repository: /mnt/backups/pgctl}"))
	m.await("the first backup", func() error {
		if m.shell("h3", "find /srv/export/pgctl/shop -path '*/catalog/*.json' 2>/dev/null || true") == "" {
			return os.ErrNotExist
		}
		return nil
	})
	m.awaitHealthy()
	m.movePrimary("shop", "h3")
	l.awaitWrites()
	m.whilePaused("h3", func() { l.awaitFailover("h3") })
	l.verify()

	// With a target, a clone cannot be a copy of the running primary.
	end := strings.TrimSpace(m.shell(m.primary("shop"), fmt.Sprintf(
		"psql -XqAt -h /run/pgctl -p %d -U pgctl postgres -c 'select pg_current_wal_lsn()'",
		m.detail("shop").Cluster.Status.Port)))
	m.apply(strings.Replace(manifest("copy"), "numberOfInstances: 3",
		"numberOfInstances: 1\n  clone: {cluster: shop, lsn: "+end+"}", 1))
	if missing, err := l.MissingAt(m.Context(), m.dsn("copy")); err != nil || len(missing) > 0 {
		m.Errorf("the restored cluster lacks the acknowledged rows %v (%v)", missing, err)
	}
	m.mustRun("delete", "copy", "--confirm", "copy", "--keep", "1s")
}

// checkSELinux looks back on the steps since the last boot.
func (m machines) checkSELinux() {
	if os.Getenv("SELINUX") != "enforcing" {
		m.Skip("needs SELINUX=enforcing")
	}
	if doctor, _ := m.run("doctor"); !regexp.MustCompile(`(?m)^ok +software `).MatchString(doctor) {
		m.Errorf("the trials have failed:\n%s", doctor)
	}

	for _, name := range machineNames {
		// grep fails if there is no denial, which is the good case. Any that it finds spoils the comparison.
		const script = `cat /sys/fs/selinux/enforce; echo; ps -C pgctl,postgres -o label= | sort -u
			journalctl -b -o cat | grep 'avc: *denied' | grep -E 'pgctl|postgres' || true`
		if found := m.shell(name, script); found != "1\n"+selinux.Context+"\n" {
			m.Errorf("the mode, the contexts and the denials of %s are:\n%s", name, found)
		}
	}
}
