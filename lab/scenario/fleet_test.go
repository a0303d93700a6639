package scenario_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

const (
	// Autovacuum visits a new cluster within a minute, and the background writer logs a last record 15 s later.
	idleSettleTime  = 100 * time.Second
	idleMeasureTime = 30 * time.Second
	fleetRuns       = 3
)

var fleetSizes = []int{10, 30}

// TestFleet is the benchmark behind make bench NAME=fleet. It prints what idle clusters cost under plain PostgreSQL,
// this build and the build in PGCTL_LAB_BASELINE, how the loss of a host with many primaries compares to that of one,
// what the daemons cost a busy cluster, and whether 100 clusters stay healthy.
func TestFleet(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "fleet" {
		t.Skip("a benchmark; run make bench NAME=fleet")
	}
	requireLab(t)
	var rows, results []string
	idle := func(o *overload, system string, create func(names []string)) {
		created := 0
		for _, size := range fleetSizes {
			for pair := range slices.Chunk(clusterNames(size)[created:], 2) { // more at once overload the baseline
				create(pair)
			}
			created = size
			rows = append(rows, fmt.Sprintf("| %s | %d | %s |", system, size, o.measureIdle()))
			o.Log(rows[len(rows)-1])
		}
	}
	t.Run("plain", func(t *testing.T) {
		o := &overload{T: t}
		o.lab, _ = startLab(t, hosts.Config{Name: labName("pgctl-load"), Sites: []int{1, 1, 1}, Bare: true})
		idle(o, "plain PostgreSQL", o.plainClusters())
	})
	t.Run("baseline", func(t *testing.T) {
		if os.Getenv("PGCTL_LAB_BASELINE") == "" {
			t.Skip("PGCTL_LAB_BASELINE is not set")
		}
		t.Setenv("PGCTL_LAB_BINARY", os.Getenv("PGCTL_LAB_BASELINE"))
		o := newOverload(t)
		idle(o, "baseline", func(names []string) { o.create(names) })
	})
	t.Run("current", func(t *testing.T) {
		o := newOverload(t)
		idle(o, "this build", o.apply)
		results = append(results, o.measureHostLoss())
	})
	t.Run("single", func(t *testing.T) {
		o := newOverload(t)
		o.apply(clusterNames(3)) // one primary per host
		results = append(results, o.measureHostLoss())
	})
	t.Run("pgbench", func(t *testing.T) { results = append(results, newOverload(t).measureThroughput()) })
	t.Run("hundred", func(t *testing.T) { results = append(results, newOverload(t).holdHundred()) })
	fmt.Printf("\n| System | Clusters | Daemons ms | Guards ms | PostgreSQL ms | Total ms | Network kB | Disk kB |\n")
	for _, line := range slices.Concat([]string{"|---|--:|--:|--:|--:|--:|--:|--:|"}, rows, []string{""}, results) {
		fmt.Println(line)
	}
}

// plainClusters returns a function that creates clusters like those of overloadManifest with PostgreSQL's own tools.
func (o *overload) plainClusters() func(names []string) {
	const script = `set -e; cd /; export PGPORT=%d PGDATA=/var/lib/pgctl/%s PATH=/usr/lib/postgresql/15/bin:$PATH
		install -d -o postgres -m 700 $PGDATA
		as() { setpriv --reuid postgres --regid postgres --init-groups "$@"; }
		start() {
			systemd-run -q -u plain-postgres-$PGPORT --uid postgres postgres -D $PGDATA -p $PGPORT -h '*' -k /tmp \
				-c shared_buffers=16MB -c 'synchronous_standby_names=ANY 1 (*)'
			until pg_isready -q -h /tmp; do sleep 0.1; done
		}
		`
	const primary = `as initdb -A trust; echo 'host replication all all trust' >>$PGDATA/pg_hba.conf; start
		PGOPTIONS='-c synchronous_commit=local' createdb -h /tmp -U postgres app`
	created := 0
	return func(names []string) {
		for _, name := range names {
			all, prefix := o.lab.Hosts(), fmt.Sprintf(script, 5432+created, name)
			o.shell(all[created%3], prefix+primary)
			for _, standby := range []hosts.Host{all[(created+1)%3], all[(created+2)%3]} {
				o.shell(standby, prefix+fmt.Sprintf("as pg_basebackup -R -c fast -D $PGDATA -h %s; start", all[created%3].Address))
			}
			created++
		}
	}
}

// measureIdle returns the table cells for what all hosts together use in idleMeasureTime.
func (o *overload) measureIdle() string {
	read := func() (sums [5]int64) {
		for _, h := range o.lab.Hosts() {
			for n, units := range []string{"pgctl", "pgctl-guard", "*-postgres*"} {
				cpu, err := o.lab.CPUTime(h, units)
				o.must(err)
				sums[n] += cpu.Milliseconds()
			}
			for n, counter := range []func(hosts.Host) (int64, error){o.lab.BytesSent, o.lab.BytesWritten} {
				bytes, err := counter(h)
				o.must(err)
				sums[3+n] += bytes / 1000
			}
		}
		return sums
	}
	o.must(harness.Sleep(o.Context(), idleSettleTime))
	for _, h := range o.lab.Hosts() {
		o.shell(h, "sync -f /var/lib/pgctl")
	}
	before := read()
	o.must(harness.Sleep(o.Context(), idleMeasureTime))
	used := read()
	for n := range used {
		used[n] -= before[n]
	}
	return fmt.Sprintf("%d | %d | %d | %d | %d | %d", used[0], used[1], used[2], used[0]+used[1]+used[2], used[3], used[4])
}

// measureHostLoss cuts the power of a host that is not the Raft leader, and describes the longest write gap among its
// primaries. The writers have the timeouts of the failover benchmark.
func (o *overload) measureHostLoss() string {
	var gaps []time.Duration
	var involved []string
	for range fleetRuns {
		servers, err := o.api.Servers(o.Context())
		o.must(err)
		host := o.lab.Hosts()[0]
		if host.Name == harness.RaftLeader(servers.Servers) {
			host = o.lab.Hosts()[1]
		}
		involved = nil
		var writers []*writer.Writer
		for _, c := range o.primariesOn(host) {
			involved = append(involved, c.Name)
			writers = append(writers, o.startWriter(c.Name, writer.Config{
				Interval: 50 * time.Millisecond, ConnectTimeout: 250 * time.Millisecond, WriteTimeout: time.Second,
			}))
		}
		o.must(harness.Sleep(o.Context(), 3*time.Second))
		o.must(o.lab.Kill(o.Context(), host))
		o.must(harness.Sleep(o.Context(), 5*time.Second)) // polling the API would take CPU from the failovers
		var longest time.Duration
		for _, w := range writers {
			for w.Report().SinceLast > time.Second {
				o.must(harness.Sleep(o.Context(), time.Second))
			}
		}
		for n, w := range writers {
			longest = max(longest, o.verify(involved[n], w).LongestGap)
		}
		gaps = append(gaps, longest.Round(10*time.Millisecond))
		o.must(o.lab.Start(o.Context(), host))
		o.awaitHealthy()
		o.pgctl("", "rebalance", "--yes")
		o.awaitHealthy()
	}
	o.Log(len(involved), "primaries:", gaps)
	return fmt.Sprintf("Power loss of a host with %d primaries, longest write gap: %v", len(involved), gaps)
}

var tpsPattern = regexp.MustCompile(`tps = ([0-9.]+)`)

// measureThroughput describes the ratio of a cluster's pgbench throughput to that of the same instances while no
// daemon or guard runs, which makes them plain PostgreSQL with the same settings and quorum.
func (o *overload) measureThroughput() string {
	name := clusterNames(1)[0]
	o.apply([]string{name})
	dsn := o.dsn(name)
	pgbench := func(args ...string) string {
		out, err := o.lab.ClientCommand(o.Context(), slices.Concat([]string{"pgbench"}, args, []string{dsn})...).
			CombinedOutput()
		if err != nil {
			o.Fatalf("pgbench: %v: %s", err, out)
		}
		return string(out)
	}
	pgbench("-i", "-q", "-s", "10")
	pgbench("-c", "8", "-T", "10") // warms up
	tps := map[string]float64{}
	for _, action := range slices.Repeat([]string{"start", "stop", "stop", "start"}, 2) { // cancels a drift
		for _, h := range o.lab.Hosts() {
			o.shell(h, "systemctl "+action+" pgctl pgctl-guard")
		}
		if action == "start" {
			o.awaitHealthy()
		}
		rate, err := strconv.ParseFloat(tpsPattern.FindStringSubmatch(pgbench("-c", "8", "-T", "15"))[1], 64)
		o.must(err)
		o.Logf("%s: %.0f tps", action, rate)
		tps[action] += rate
	}
	return fmt.Sprintf("pgbench with the daemons: %.3f of the throughput without them", tps["start"]/tps["stop"])
}

// holdHundred creates 100 clusters with one command, and checks that they stay healthy without a failover.
func (o *overload) holdHundred() string {
	const count, holdTime = 100, 10 * time.Minute
	began := time.Now()
	o.apply(clusterNames(count))
	created := o.awaitHealthy()
	took := time.Since(began).Round(time.Second)
	o.Log("healthy after", took)
	for name, c := range created {
		if c.Epoch != 1 {
			o.Errorf("%s had an election while clusters were being created", name)
		}
	}
	for end := time.Now().Add(holdTime); time.Now().Before(end); o.must(harness.Sleep(o.Context(), 5*time.Second)) {
		all, err := o.api.Statuses(o.Context(), client.ReadOptions{})
		o.must(err)
		for _, c := range all.Clusters {
			if c.Health != api.LevelHealthy || c.Epoch != created[c.Name].Epoch {
				o.Fatalf("%s is %s in epoch %d: %+v", c.Name, c.Health, c.Epoch, c.Problems)
			}
		}
	}
	o.expectNoWaste(count)
	return fmt.Sprintf("%d clusters were healthy after %s and stayed so for %s; idle: %s",
		count, took, holdTime, o.measureIdle())
}
