package scenario_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/provision/fleet"
)

// steadyClient commits twice a second, and tries to connect as often.
var steadyClient = writer.Config{Interval: 500 * time.Millisecond, RetryDelay: 500 * time.Millisecond}

// busyHosts is three hosts with CPU weights and many clusters, each of which has a client.
type busyHosts struct {
	*overload
	names   []string
	writers map[string]*writer.Writer
}

// TestBusyHosts disturbs three hosts that have more clusters than they should, and expects all to become healthy by
// themselves, with every row. It runs with PGCTL_LAB=busy, on PGCTL_LAB_CLUSTERS clusters (default 100). After a run
// with PGCTL_LAB_KEEP, the next one installs its build in the same lab and creates only the clusters that it lacks.
func TestBusyHosts(t *testing.T) {
	b := newBusyHosts(t, "pgctl-busy")
	b.ensureClusters(clusterNames(clusterCount(t, 100)))
	b.disturb("clients connect", b.connectClients)
	b.logMemory()

	for _, d := range []struct {
		name string
		act  func()
	}{
		{"a host is lost and returns", b.loseHost},
		{"power cut", b.cutPower},
		{"30 s without CPU", b.withholdCPU},
		{"other work takes the CPUs", b.competeForCPU},
	} {
		t.Run(d.name, func(run *testing.T) {
			b.T = run
			defer func() { b.T = t }()
			b.disturb(d.name, d.act)
		})
	}
	b.verifyAll()
}

// verifyAll stops the clients, and checks their rows.
func (b *busyHosts) verifyAll() {
	rows := 0
	for cluster, w := range b.writers {
		rows += b.verify(cluster, w).Acknowledged
	}
	b.Logf("checked %d acknowledged rows", rows)
}

// clusterCount returns PGCTL_LAB_CLUSTERS, or fallback if that is not set.
func clusterCount(t *testing.T, fallback int) int {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("PGCTL_LAB_CLUSTERS"), strconv.Itoa(fallback)))
	if err != nil {
		t.Fatal("PGCTL_LAB_CLUSTERS:", err)
	}
	return count
}

func requireBusyLab(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "busy" {
		t.Skip("saturates the machine for many minutes; run make bench NAME=busy")
	}
	requireLab(t)
}

func newBusyHosts(t *testing.T, name string) *busyHosts {
	requireBusyLab(t)
	config := hosts.Config{Name: labName(name), Sites: []int{1, 1, 1}, CPUWeights: true}
	programs := buildLabPrograms(t)
	removeLabAtEnd(t, config.Name)
	lab, err := programs.resume(t.Context(), config, t.Logf)
	if err != nil {
		t.Fatal(err)
	}

	b := &busyHosts{overload: attachOverload(t, lab, programs.pgctl)}
	root, err := lab.RootCA()
	b.must(err)
	_, err = fleet.EnableCertificateRenewal(t.Context(), b.api, root)
	b.must(err)
	b.disturb("boot", func() {})
	return b
}

// ensureClusters creates those of the clusters that do not exist, with one command.
func (b *busyHosts) ensureClusters(names []string) {
	b.names = names
	existing := b.awaitHealthy()
	missing := slices.DeleteFunc(slices.Clone(b.names), func(name string) bool { return existing[name].Name != "" })
	if len(missing) > 0 {
		b.disturb(fmt.Sprint("one apply of ", len(missing)), func() { b.apply(missing) })
	}
}

// disturb runs act, waits until all clusters are healthy and their clients commit, and logs what that has cost.
func (b *busyHosts) disturb(name string, act func()) {
	began := time.Now()
	b.measuredFrom = b.readCPU()
	act()
	b.awaitCommits()
	b.awaitHealthy()
	b.Logf("%s: healthy after %s; %d starts, %d promotions, %d Raft leaders", name, b.readCPU().since(b.measuredFrom),
		b.countSince(began, "step started.*action=start"), b.countSince(began, "step started.*action=promote"),
		b.countSince(began, "became Raft leader"))

	for _, h := range b.lab.Hosts() {
		b.expectNoKill(h)
	}
}

func (o *overload) awaitCommitsOf(writers map[string]*writer.Writer) {
	o.poll("all clients to commit", func(context.Context) error {
		for cluster, w := range writers {
			if r := w.Report(); r.Acknowledged == 0 || r.SinceLast > 2*time.Second {
				return fmt.Errorf("%s: %w", cluster, w.Failure())
			}
		}
		return nil
	})
}

func (b *busyHosts) awaitCommits() { b.awaitCommitsOf(b.writers) }

// connectClients starts all clients at once, and lets them work for a while.
func (b *busyHosts) connectClients() {
	dsns := map[string]string{}
	for _, cluster := range b.names {
		dsns[cluster] = b.dsn(cluster)
	}
	b.writers = b.startWriters(dsns)
	b.must(harness.Sleep(b.Context(), 20*time.Second))
}

// startWriters starts a steadyClient for each connection string, by cluster.
func (o *overload) startWriters(dsns map[string]string) map[string]*writer.Writer {
	ctx, cancel := context.WithTimeout(o.Context(), overloadTimeout)
	defer cancel()

	writers := map[string]*writer.Writer{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for cluster, dsn := range dsns {
		all.Go(func() {
			config := steadyClient
			config.DSN = dsn
			config.Dial = o.dial
			w, err := writer.Start(ctx, config)
			if err != nil {
				o.Errorf("%s: %v", cluster, err)
				return
			}

			mu.Lock()
			defer mu.Unlock()
			writers[cluster] = w
		})
	}
	all.Wait()
	return writers
}

// loseHost switches a host off, waits for the failovers, and switches it on again.
func (b *busyHosts) loseHost() {
	_, host := b.leaderAndOther()
	lost := time.Now()
	b.must(b.lab.Kill(b.Context(), host))
	b.must(harness.Sleep(b.Context(), 3*time.Second))
	b.awaitCommits()
	b.Logf("all clients commit %s after the loss", time.Since(lost).Round(time.Second))

	b.must(harness.Sleep(b.Context(), 15*time.Second))
	b.startHosts(host)

	var longest time.Duration
	b.poll("all clusters to be healthy", func(ctx context.Context) error {
		for _, w := range b.writers {
			longest = max(longest, w.Report().SinceLast)
		}
		return b.allSettled(ctx)
	})
	b.Logf("since the return, no client was seen to wait longer than %s", longest.Round(100*time.Millisecond))
}

// allSettled returns an error unless all clusters are healthy.
func (b *busyHosts) allSettled(ctx context.Context) error {
	all, err := b.api.Statuses(ctx, client.ReadOptions{Consistent: true})
	for _, c := range all.Clusters {
		if c.NoHeartbeats || !c.Settled() {
			return fmt.Errorf("%s: %s", c.Name, c.Summary)
		}
	}
	return err
}

// cutPower switches all hosts off at once, and on again.
func (o *overload) cutPower() {
	o.onEach(o.lab.Hosts(), o.lab.Kill)
	o.startHosts(o.lab.Hosts()...)
}

// withholdCPU lets no process of any host run for 30 s. The kernels go on.
func (b *busyHosts) withholdCPU() {
	b.onEach(b.lab.Hosts(), b.lab.FreezeProcesses)
	b.must(harness.Sleep(b.Context(), 30*time.Second))
	b.onEach(b.lab.Hosts(), b.lab.Thaw)
	b.measuredFrom = b.readCPU()
}

// competeForCPU runs as many busy services as there are clusters on each host for 30 s, and compares pgctl's logins
// meanwhile with those before.
func (b *busyHosts) competeForCPU() {
	const period = 30 * time.Second
	calm := b.loginRate(func() { b.must(harness.Sleep(b.Context(), 2*period)) })
	busy := b.loginRate(func() {
		for _, h := range b.lab.Hosts() {
			b.shell(h, fmt.Sprintf(`systemd-run -q -p CPUWeight=10000 -p RuntimeMaxSec=%.0f \
				sh -c 'for n in 1 2 3 4; do sha256sum /dev/zero & done; wait'`, period.Seconds()))
		}
		b.must(harness.Sleep(b.Context(), period))
		b.awaitHealthy()
	})
	b.Logf("pgctl's logins per second: %.1f when calm, and %.1f from the overload until all are healthy", calm, busy)
	b.measuredFrom = b.readCPU()
}

// loginsScript prints the number of sessions in database postgres, which only pgctl uses, of all instances of a host.
const loginsScript = `cd /var/lib/pgctl/instances
	for file in */????????/pgdata/postmaster.pid; do
		psql -XAt -h "$(sed -n 5p $file)" -p "$(sed -n 4p $file)" -U pgctl app \
			-c "select sessions from pg_stat_database where datname = 'postgres'"
	done | awk '{sessions += $1} END {print sessions}'`

// loginRate returns pgctl's logins per second while wait runs.
func (b *busyHosts) loginRate(wait func()) float64 {
	count := func() (sum int) {
		for _, h := range b.lab.Hosts() {
			n, err := strconv.Atoi(b.shell(h, "PATH=/usr/lib/postgresql/15/bin:$PATH; "+loginsScript))
			b.must(err)
			sum += n
		}
		return sum
	}

	began := time.Now()
	before := count()
	wait()
	elapsed := time.Since(began)
	return float64(count()-before) / elapsed.Seconds()
}

// startHosts switches hosts on. The CPU time of their boot counts towards the recovery.
func (o *overload) startHosts(all ...hosts.Host) {
	o.measuredFrom = o.readCPU()
	o.onEach(all, o.lab.Start)
}

func (o *overload) onEach(all []hosts.Host, do func(context.Context, hosts.Host) error) {
	failures := make([]error, len(all))
	var running sync.WaitGroup
	for n, h := range all {
		running.Go(func() { failures[n] = do(o.Context(), h) })
	}
	running.Wait()
	o.must(cmp.Or(failures...))
}

// cpuReading is the CPU time that all hosts have used until some time.
type cpuReading struct {
	at   time.Time
	used time.Duration
}

func (o *overload) readCPU() cpuReading {
	r := cpuReading{at: time.Now()}
	for _, h := range o.lab.Hosts() {
		used, err := o.lab.HostCPUTime(h)
		o.must(err)
		r.used += used
	}
	return r
}

func (r cpuReading) since(earlier cpuReading) string {
	return fmt.Sprintf("%.0f s and %.1f s of CPU time", r.at.Sub(earlier.at).Seconds(), (r.used - earlier.used).Seconds())
}

// countSince returns the number of lines that match pattern in the logs of all daemons.
func (b *busyHosts) countSince(since time.Time, pattern string) (sum int) {
	for _, h := range b.lab.Hosts() {
		log := b.shell(h, fmt.Sprintf("journalctl -u pgctl -o cat --since @%d", since.Unix()))
		sum += len(regexp.MustCompile(pattern).FindAllString(log, -1))
	}
	return sum
}
