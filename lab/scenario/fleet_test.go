package scenario_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

const (
	// Autovacuum visits a new cluster within a minute, and the background writer logs a last record 15 s later.
	idleSettleTime  = 2 * time.Minute
	idleMeasureTime = 20 * time.Second // three of them cover the work that is done once a minute
	fleetSize       = 30
)

// The writer of the failover benchmark spends 1.25 s on a dead host by itself, which hides a faster failover.
var (
	usualClient = writer.Config{
		Interval: 50 * time.Millisecond, ConnectTimeout: 250 * time.Millisecond, WriteTimeout: time.Second,
	}
	impatientClient = writer.Config{
		Interval: 50 * time.Millisecond, ConnectTimeout: 100 * time.Millisecond, WriteTimeout: 250 * time.Millisecond,
	}
)

// TestFleet is the benchmark behind make bench NAME=fleet. It prints what idle clusters cost under plain PostgreSQL,
// this build and the build in PGCTL_LAB_BASELINE, the write gaps of both builds when a host with one or many primaries
// is lost, what the daemons cost a busy cluster, and whether 100 clusters stay healthy.
func TestFleet(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "fleet" {
		t.Skip("a benchmark; run make bench NAME=fleet")
	}
	requireLab(t)
	t.Run("plain", func(t *testing.T) {
		o := &overload{T: t}
		o.lab, _ = startLab(t, hosts.Config{Name: labName("pgctl-load"), Sites: []int{1, 1, 1}, Bare: true})
		o.plainClusters()(clusterNames(fleetSize))
		o.measureIdle()
	})
	for _, build := range []string{"baseline", "current"} {
		t.Run(build+" single", func(t *testing.T) {
			o := startBuild(t, build)
			o.create(clusterNames(3)) // one primary per host
			o.measureHostLoss("default timeout", 5, usualClient, false)
			if build == "current" {
				o.measureHostLoss("stuttering Raft leader", 5, usualClient, true)
				o.setLowestHostTimeout()
				o.measureHostLoss("lowest timeout", 5, usualClient, false)
			}
			o.measureHostLoss("lowest timeout, impatient client", 5, impatientClient, false)
		})
		t.Run(build+" many", func(t *testing.T) {
			o := startBuild(t, build)
			o.create(clusterNames(fleetSize))
			o.measureIdle()
			o.measureHostLoss("default timeout", 3, usualClient, false)
		})
	}
	t.Run("pgbench", func(t *testing.T) { t.Log(newOverload(t).measureThroughput()) })
	t.Run("hundred default", func(t *testing.T) { newOverload(t).holdHundred() })
	t.Run("hundred lowest", func(t *testing.T) {
		o := newOverload(t)
		o.setLowestHostTimeout()
		o.holdHundred()
	})
}

func (o *overload) setLowestHostTimeout() {
	_, err := o.api.PutSetting(o.Context(), "failover.host_timeout", []byte(`"250ms"`), nil)
	o.must(err)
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
			all := o.lab.Hosts()
			prefix := fmt.Sprintf(script, 5432+created, name)
			o.shell(all[created%3], prefix+primary)
			for _, standby := range []hosts.Host{all[(created+1)%3], all[(created+2)%3]} {
				o.shell(standby, prefix+fmt.Sprintf("as pg_basebackup -R -c fast -D $PGDATA -h %s; start", all[created%3].Address))
			}
			created++
		}
	}
}

// measureIdle logs what the hosts use once all clusters have come to rest.
func (o *overload) measureIdle() {
	o.must(harness.Sleep(o.Context(), idleSettleTime))
	o.measureUse("idle", 3)
}

// measureActive logs what the hosts use while each cluster commits a few rows.
func (o *overload) measureActive() {
	for cluster := range o.awaitHealthy() {
		defer o.startWriter(cluster, writer.Config{Interval: 500 * time.Millisecond}).Stop()
	}
	o.must(harness.Sleep(o.Context(), idleMeasureTime)) // the writers have created their tables

	before := o.ownWork()
	began := time.Now()
	o.measureUse("active", 3)
	after := o.ownWork()
	o.Logf("active, in %.0f s: pgctl's sessions and all short-lived backends %d ms; %d transactions in database postgres",
		time.Since(began).Seconds(), after.cpuMs-before.cpuMs, after.transactions-before.transactions)
}

// measureStopped deletes all clusters, which keeps their instances stopped, and logs what the hosts then use.
func (o *overload) measureStopped() {
	for cluster := range o.awaitHealthy() {
		o.pgctl("", "delete", cluster, "--confirm", cluster)
	}
	o.must(harness.Sleep(o.Context(), idleMeasureTime))
	o.measureUse("stopped", 3)
}

// ownWorkScript prints the CPU time of pgctl's sessions and of the backends that have exited, in clock ticks, and the
// transactions in database postgres, which only pgctl uses.
const ownWorkScript = `cd /var/lib/pgctl/instances
	for file in */????????/pgdata/postmaster.pid; do
		pid=$(sed -n 1p $file)
		awk '{print $16 + $17, 0}' /proc/$pid/stat
		psql -XAtF' ' -h "$(sed -n 5p $file)" -p "$(sed -n 4p $file)" -U pgctl app -c "
			select sum(split_part(s, ' ', 14)::int + split_part(s, ' ', 15)::int),
				(select xact_commit + xact_rollback from pg_stat_database where datname = 'postgres')
			from pg_stat_activity, pg_read_file('/proc/' || pid || '/stat', 0, 999, true) s where usename = 'pgctl'"
	done | awk '{ticks += $1; transactions += $2} END {print ticks, transactions}'`

// work is what PostgreSQL has done for pgctl.
type work struct{ cpuMs, transactions int64 }

func (o *overload) ownWork() (sum work) {
	for _, h := range o.lab.Hosts() {
		var ticks, transactions int64
		_, err := fmt.Sscan(o.shell(h, ownWorkScript), &ticks, &transactions)
		o.must(err)
		sum.cpuMs += 10 * ticks
		sum.transactions += transactions
	}
	return sum
}

// measureUse logs what all hosts together use in each of some periods of idleMeasureTime.
func (o *overload) measureUse(condition string, periods int) {
	read := func() (sums [6]int64) {
		for _, h := range o.lab.Hosts() {
			for n, units := range []string{"pgctl", "pgctl*-guard", "*-postgres*", "pgctl-pooler*"} {
				cpu, err := o.lab.CPUTime(h, units)
				o.must(err)
				sums[n] += cpu.Milliseconds()
			}
			for n, counter := range []func(hosts.Host) (int64, error){o.lab.BytesSent, o.lab.BytesWritten} {
				bytes, err := counter(h)
				o.must(err)
				sums[4+n] += bytes / 1000
			}
		}
		return sums
	}
	for _, h := range o.lab.Hosts() {
		o.shell(h, "sync -f /var/lib/pgctl")
	}
	for range periods {
		before := read()
		o.must(harness.Sleep(o.Context(), idleMeasureTime))
		used := read()
		for n := range used {
			used[n] -= before[n]
		}
		o.Logf("%s: daemons %d ms, guards %d ms, PostgreSQL %d ms, poolers %d ms, total %d ms; network %d kB, disk %d kB",
			condition, used[0], used[1], used[2], used[3], used[0]+used[1]+used[2]+used[3], used[4], used[5])
	}
}

// leaderAndOther returns the host of the Raft leader, and another one.
func (o *overload) leaderAndOther() (leader, other hosts.Host) {
	servers, err := o.api.Servers(o.Context())
	o.must(err)
	all := o.lab.Hosts()
	at := slices.IndexFunc(all, func(h hosts.Host) bool { return h.Name == harness.RaftLeader(servers.Servers) })
	return all[at], all[(at+1)%len(all)]
}

// stutterScript stops the daemon for 300 ms of every second, for 10 s.
const stutterScript = `pid=$(systemctl show --value -p MainPID pgctl)
	for n in $(seq 10); do kill -STOP $pid; sleep 0.3; kill -CONT $pid; sleep 0.7; done`

// measureHostLoss cuts the power of a host that is not the Raft leader, and logs the longest write gap among its
// primaries, for each run.
func (o *overload) measureHostLoss(title string, runs int, config writer.Config, stutter bool) {
	var gaps []time.Duration
	var involved []string
	for range runs {
		leader, host := o.leaderAndOther()
		involved = nil
		var writers []*writer.Writer
		for _, c := range o.primariesOn(host) {
			involved = append(involved, c.Name)
			writers = append(writers, o.startWriter(c.Name, config))
		}
		var stuttering sync.WaitGroup
		if stutter {
			stuttering.Go(func() {
				if out, err := o.lab.Exec(o.Context(), leader, "sh", "-c", stutterScript); err != nil {
					o.Error(out, err)
				}
			})
		}
		o.must(harness.Sleep(o.Context(), 2*time.Second+rand.N(time.Second)))
		o.must(o.lab.Kill(o.Context(), host))
		o.must(harness.Sleep(o.Context(), 2*time.Second))
		var longest time.Duration
		for _, w := range writers { // polling the API would take CPU from the failovers
			for w.Report().SinceLast > time.Second {
				o.must(harness.Sleep(o.Context(), time.Second))
			}
		}
		stuttering.Wait()
		for n, w := range writers {
			longest = max(longest, o.verify(involved[n], w).LongestGap)
		}
		gaps = append(gaps, longest.Round(10*time.Millisecond))
		o.restoreHost(leader, host)
	}
	o.Logf("power loss of a host with %d primaries, %s; longest write gap: %v", len(involved), title, gaps)
}

// restoreHost starts a host again and gives it its share of the primaries.
func (o *overload) restoreHost(leader, host hosts.Host) {
	o.must(o.lab.Start(o.Context(), host))
	o.shell(leader, "systemctl restart pgctl") // it would keep a standby that fails again waiting for a minute
	o.awaitHealthy()
	o.pgctl("", "host", "rebalance", "--yes")
	o.awaitHealthy()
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

// holdHundred creates 100 clusters, or PGCTL_LAB_CLUSTERS, with one command, and checks that they stay healthy
// without an election. It then saturates the CPUs, stalls the disk of one host, and logs how soon that is noticed.
func (o *overload) holdHundred() {
	const holdTime = time.Minute
	count := clusterCount(o.T, 100)
	began := time.Now()
	o.apply(clusterNames(count))
	o.awaitHealthy()
	o.Log("healthy after", time.Since(began).Round(time.Second))
	o.must(harness.Sleep(o.Context(), holdTime))
	for name, c := range o.awaitHealthy() {
		if c.Epoch != 1 {
			o.Errorf("%s has had an election", name)
		}
	}
	o.expectNoWaste(count)

	_, host := o.leaderAndOther()
	cluster := o.primariesOn(host)[0].Name
	w := o.startWriter(cluster, writer.Config{Interval: 50 * time.Millisecond})
	o.shell(host, "systemd-run -q sh -c 'for n in $(seq 16); do timeout 60 sha256sum /dev/zero & done; wait'")
	o.must(harness.Sleep(o.Context(), 5*time.Second))
	o.must(o.lab.StallDisk(host))
	began = time.Now()
	o.poll("an election in "+cluster, func(ctx context.Context) error {
		events, err := o.api.Events(ctx, cluster, 0)
		for _, e := range events.Events {
			if e.Kind == model.EventPrimaryFailed { // the API itself may be slow to answer
				o.Log("the stalled disk was noticed after", e.At.Sub(began).Round(100*time.Millisecond))
				return nil
			}
		}
		return cmp.Or(err, errors.New("none yet"))
	})
	o.must(o.lab.ResumeDisk(host))
	o.verify(cluster, w)
}
