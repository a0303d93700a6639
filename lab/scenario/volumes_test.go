package scenario_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// poolSetup gives a host two pools on its data disk. A container has no udev to create the loop devices.
const poolSetup = `set -e
cat >/etc/systemd/system/loop-devices.service <<'UNIT'
[Unit]
Before=pgctl.service
[Service]
Type=oneshot
ExecStart=sh -c 'mknod /dev/loop-control c 10 237; for n in $(seq 0 127); do mknod /dev/loop$$n b 7 $$n; done'
[Install]
WantedBy=multi-user.target
UNIT
cat >/etc/pgctl/local.toml <<'TOML'
[pools]
default = {type = "loop", path = "/var/lib/pgctl/pool"}
log = {type = "loop", path = "/var/lib/pgctl/log-pool"}
TOML
systemctl enable --quiet --now loop-devices
systemctl restart pgctl
sync`

const walVolume = "wal: {storageClass: log, size: 1Gi}"

// pooledCluster holds the parts of a manifest that vary in TestVolumes.
type pooledCluster struct {
	name, size  string
	dataCenters string // one instance in each
	volume      string // the content of spec.pgctl.volume
	more        string // one line of the spec
	repository  string
}

func (c pooledCluster) manifest() string {
	if c.repository == "" {
		c.repository = "none"
	}
	return fmt.Sprintf(`apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: %s}
spec:
  teamId: acme
  numberOfInstances: %d
  volume: {size: %s}
  allowedSourceRanges: [10.77.0.0/16]
  users: {app: []}
  databases: {app: app}
  postgresql: {version: "15", parameters: {shared_buffers: 32MB}}
  pgctl: {placement: {dataCenters: [%s]}, volume: {%s}, backup: {repository: %s}}
  %s
`, c.name, strings.Count(c.dataCenters, ",")+1, c.size, c.dataCenters, c.volume, c.repository, c.more)
}

// pooledLab is a lab of three hosts whose pools enforce sizes.
type pooledLab struct{ *overload }

// TestVolumes runs clusters on loop-mounted volumes, with their own OS users and under systemd. It runs with
// PGCTL_LAB=all or PGCTL_LAB=volumes.
func TestVolumes(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "volumes" {
		requireFullLab(t)
	}
	requireLab(t)
	config := hosts.Config{Name: labName("pgctl-vol"), Sites: []int{1, 1, 1}, Packages: []string{"xfsprogs"}}
	l := pooledLab{newOverloadOn(t, config)}
	for _, h := range l.lab.Hosts() {
		l.shell(h, poolSetup)
	}
	l.shell(l.lab.Hosts()[0], "mkdir -m 1777 "+sharedRepository)
	l.poll("the hosts to report their pools", func(ctx context.Context) error {
		known, err := l.api.Hosts(ctx, client.ReadOptions{Consistent: true})
		for _, h := range known.Hosts {
			if len(h.EnforcingPools) != 2 {
				return fmt.Errorf("%s has %v", h.Name, h.EnforcingPools)
			}
		}
		return err
	})
	for _, stage := range []struct {
		name string
		run  func(pooledLab)
	}{
		{"copies", pooledLab.checkCopies}, {"growth", pooledLab.checkGrowth}, {"neighbour", pooledLab.checkNeighbour},
	} {
		passed := t.Run(stage.name, func(t *testing.T) {
			o := *l.overload
			o.T = t
			stage.run(pooledLab{&o})
		})
		if !passed {
			return
		}
	}
}

func (l pooledLab) put(c pooledCluster) string {
	l.Helper()
	return l.pgctl(c.manifest(), "apply", "-f", "-", "--yes")
}

// on returns the helpers of TestIsolation for the host of a cluster's primary.
func (l pooledLab) on(cluster string) tenants {
	l.Helper()
	_, name := harness.Primary(l.detail(cluster))
	host, err := l.lab.Host(name)
	l.must(err)
	return tenants{l.overload, host}
}

func (l pooledLab) detail(cluster string) (detail api.ClusterDetail) {
	l.Helper()
	l.poll("cluster "+cluster, func(ctx context.Context) (err error) {
		detail, err = l.api.Cluster(ctx, cluster, client.ReadOptions{Consistent: true})
		return err
	})
	return detail
}

// checkSize returns an error unless all instances of a cluster report an enforced data volume of the given size.
func checkSize(cluster api.ClusterDetail, size int64) error {
	for _, i := range cluster.Instances {
		if i.Live == nil || !slices.ContainsFunc(i.Live.Volumes, func(u model.VolumeUsage) bool {
			return u.Kind == model.DataVolume && u.Enforced && u.SizeBytes == size
		}) {
			return fmt.Errorf("want %d bytes, but %s has %+v", size, i.Name, i.Live)
		}
	}
	return nil
}

// purge purges clusters and waits until no host has a volume left.
func (l pooledLab) purge(clusters ...string) {
	for _, name := range clusters {
		tenants{overload: l.overload}.purge(name)
	}
	l.poll("the volumes to be removed", func(context.Context) error {
		for _, h := range l.lab.Hosts() {
			const list = "cd /var/lib/pgctl; find volumes elsewhere *pool -mindepth 1 -maxdepth 5 2>/dev/null || true"
			if left := l.shell(h, list); left != "" {
				return fmt.Errorf("%s has %s", h.Name, left)
			}
		}
		return nil
	})
}

// checkCopies creates data directories in every way, all with their WAL on a volume of its own.
func (l pooledLab) checkCopies() {
	l.put(pooledCluster{
		name: "bank", size: "1Gi", dataCenters: "a, b, c", volume: walVolume, repository: sharedRepository,
	})
	l.on("bank").sql("bank", "create table gold as select 42 as bars")
	check := func(cluster string) {
		l.Helper()
		primary := l.on(cluster)
		out := primary.program(cluster, "stat -f -c %T . pg_wal/; readlink pg_wal; id -un")
		if !strings.HasPrefix(out, "xfs\nxfs\n/var/lib/pgctl/volumes/") || !strings.Contains(out, "_wal/") ||
			!strings.Contains(out, "\npgctl-") {
			l.Errorf("%s: file systems, WAL and user:\n%s", cluster, out)
		}
		if bars := primary.sql(cluster, "table gold"); bars != "42" {
			l.Errorf("%s has %s bars", cluster, bars)
		}
	}
	check("bank")
	l.on("bank").awaitBackup("bank")

	w := l.startWriter("bank", writer.Config{Interval: 100 * time.Millisecond})
	l.powerCycle() // the volumes return, and the former primary is rewound
	if dirs := l.shell(l.lab.Hosts()[0], "ls /var/lib/pgctl/volumes/bank-0/pgctl/instances/bank-0"); len(dirs) != 8 {
		l.Errorf("the instance did not keep its incarnation: %s", dirs)
	}
	l.pgctl("", "instance", "reinit", "bank-0", "--yes")
	l.verify("bank", w)

	l.put(pooledCluster{name: "branch", size: "1Gi", dataCenters: "c", volume: walVolume, more: "clone: {cluster: bank}"})
	check("branch")
	l.pgctl("", "restore", "bank", "--confirm", "bank", "--to-lsn", l.on("bank").restorePoint("bank"))
	check("bank")
	l.purge("bank", "branch")
}

// insertSQL returns a statement that inserts n batches of 10 MB, each in a transaction of its own.
func insertSQL(n int) string {
	return fmt.Sprintf(`do $$ begin for i in 1..%d loop
		insert into ballast select repeat('x', 1900) from generate_series(1, 5000); commit; end loop; end $$`, n)
}

// checkGrowth inserts more than the volume holds at first, and then raises the size in the manifest.
func (l pooledLab) checkGrowth() {
	shop := pooledCluster{name: "shop", size: "1Gi", dataCenters: "a, b", volume: "autoGrow: {maximum: 3Gi}"}
	l.put(shop)
	primary := l.on("shop")
	before := l.detail("shop")
	primary.sql("shop", "create table ballast (line text)")
	w := l.startWriter("shop", writer.Config{Interval: 10 * time.Millisecond, WriteTimeout: time.Minute})
	began := time.Now()
	primary.sql("shop", insertSQL(110))
	took := time.Since(began)
	l.poll("all volumes to have the size that the store has recorded", func(context.Context) error {
		detail := l.detail("shop")
		return checkSize(detail, detail.Cluster.Status.Volumes.Grown[model.DataVolume])
	})
	if l.put(shop); l.detail("shop").Cluster.Revision != before.Cluster.Revision {
		l.Error("after automatic growth, the cluster differed from its manifest")
	}

	shop.size = "4Gi"
	shop.volume = ""
	l.put(shop)
	l.must(checkSize(l.detail("shop"), 4<<30)) // apply has waited for it
	report := l.verify("shop", w)
	if report.Unknown > 0 || l.detail("shop").Leadership.Epoch != before.Leadership.Epoch {
		l.Errorf("%d writes failed, or the primary changed", report.Unknown)
	}
	l.Logf("inserted %s in %s; beside that %d commits, %d failed, longest gap %s; %s",
		primary.sql("shop", "select pg_size_pretty(pg_table_size('ballast'))"), took.Round(time.Second),
		report.Acknowledged, report.Unknown, report.LongestGap.Round(time.Millisecond), l.awaitHealthy()["shop"].Volumes)
	l.purge("shop")
}

// checkNeighbour fills one of two clusters on a host, and then reboots it.
func (l pooledLab) checkNeighbour() {
	hog := pooledCluster{name: "hog", size: "1Gi", dataCenters: "c"}
	l.put(hog)
	l.put(pooledCluster{name: "neighbour", size: "1Gi", dataCenters: "c"})
	host := l.on("hog")
	w := l.startWriter("neighbour", writer.Config{Interval: 50 * time.Millisecond, WriteTimeout: time.Minute})
	host.sql("hog", "create unlogged table ballast (line text)")

	// Unlogged inserts can use up the rest of the volume between two of pgctl's measurements.
	out, err := host.psql("hog", insertSQL(120))
	if !strings.Contains(out, "terminating connection") && !strings.Contains(out, "could not extend file") {
		l.Fatalf("the inserts were not stopped on a full volume: %v: %s", err, out)
	}
	l.poll("status to warn", func(ctx context.Context) error {
		status, err := l.api.Status(ctx, "hog", client.ReadOptions{})
		if err == nil && !strings.Contains(strings.Join(status.Notes, ""), "raise spec.volume.size") {
			err = fmt.Errorf("%+v", status)
		}
		return err
	})
	host.sql("neighbour", "create table more as select generate_series(1, 100000)")
	hog.size = "2Gi"
	l.put(hog)
	l.awaitHealthy()
	host.sql("hog", insertSQL(5))
	if report := l.verify("neighbour", w); report.Unknown > 0 || report.Acknowledged == 0 {
		l.Errorf("the neighbour's writes: %+v", report)
	}

	boot := l.shell(host.host, "cat /proc/sys/kernel/random/boot_id")
	l.shell(host.host, "systemctl --no-block reboot")
	l.poll("the clusters to return after a reboot", func(ctx context.Context) error {
		now, err := l.lab.Exec(ctx, host.host, "cat", "/proc/sys/kernel/random/boot_id")
		if err != nil || strings.TrimSpace(now) == boot {
			return fmt.Errorf("not rebooted yet: %v", err)
		}
		// An unlogged table survives only a clean shutdown.
		if out, err := host.psql("hog", "select exists (table ballast)"); out != "t" {
			return fmt.Errorf("%s: %v", out, err)
		}
		return nil
	})
	l.awaitHealthy()
	if missing, err := w.Missing(l.Context()); err != nil || len(missing) > 0 {
		l.Errorf("the neighbour lost %d rows: %v", len(missing), err)
	}
	l.purge("hog", "neighbour")
}
