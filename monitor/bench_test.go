package monitor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	osprocess "github.com/pgctl/pgctl/system/process"
)

// These benchmarks take one measurement of a fixed length each; run them with -benchtime 1x.

func background(b *testing.B, c *exec.Cmd) {
	must(b, c.Start())
	b.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
}

func runSampler(b *testing.B, options Options) (s *Sampler, stop func()) {
	s = New(options)
	ctx, cancel := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Run(ctx) })
	stop = func() { cancel(); wg.Wait() }
	b.Cleanup(stop)
	return s, stop
}

// startLoad starts a server with the given number of pgbench clients and waits until they are connected.
func startLoad(b *testing.B, clients int, args ...string) *testServer {
	server := startServer(b, pgtest.Oldest(b), "max_connections=550")
	server.Run("pgbench", "--initialize", "--scale=10", "--quiet")
	args = append(args, "--time=3600", "--no-vacuum", fmt.Sprint("--client=", clients))
	background(b, server.Command("pgbench", args...))
	server.awaitBackends(clients)
	return server
}

func (s *testServer) awaitBackends(want int) {
	eventually.NoError(s.tb, "the clients", func() error {
		if n := len(osprocess.ChildPIDs(s.PID)); n < want+5 {
			return fmt.Errorf("%d processes", n)
		}
		return nil
	})
}

// writeScript returns the path of a file that PostgreSQL's user can read.
func writeScript(b *testing.B, text string) string {
	file, err := os.CreateTemp("", "pgbench")
	must(b, err)
	b.Cleanup(func() { _ = os.Remove(file.Name()) })
	_, err = file.WriteString(text)
	must(b, errors.Join(err, file.Chmod(0o644), file.Close()))
	return file.Name()
}

// backendsOf returns the PIDs of the sessions of a role.
func backendsOf(b *testing.B, observer *testSession, name string) (pids []int) {
	eventually.NoError(b, "a session of "+name, func() error {
		return observer.conn.QueryRow(b.Context(), `select array_agg(pid) from pg_stat_activity
			where usename = $1 and backend_type = 'client backend' having count(*) > 0`, name).Scan(&pids)
	})
	return pids
}

func totalCPU(b *testing.B, pids []int) (total time.Duration) {
	for _, pid := range pids {
		cpu, ok := osprocess.CPUTime(pid)
		if !ok {
			b.Fatalf("process %d has exited", pid)
		}
		total += cpu
	}
	return total
}

// startPGActivity runs pg_activity on a terminal, as a role of its own, and returns its PID.
func startPGActivity(b *testing.B, server *testServer, role string, args ...string) int {
	c := server.Command("", append(args, "--refresh", "1", "--username", role, "--host", server.pg.SocketDir)...)
	var err error
	c.Path, err = exec.LookPath("pg_activity")
	must(b, err)
	c.Env = append(c.Env, "TERM=xterm-256color", "LC_ALL=C.UTF-8")
	terminal, err := pty.StartWithSize(c, &pty.Winsize{Rows: 50, Cols: 200})
	must(b, err)
	b.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		_ = terminal.Close()
	})
	drain := exec.Command("cat") // not in this process, whose CPU time counts as the sampler's
	drain.Stdin = terminal
	background(b, drain)
	return c.Process.Pid
}

// BenchmarkCPU runs the sampler and pg_activity side by side against 500 backends. Either all of them or ten share 50
// transactions per second. Each side is charged for its process and its backend. In the last of four periods, a viewer
// also fetches the JSON every second.
func BenchmarkCPU(b *testing.B) {
	b.Run("all", func(b *testing.B) { benchmarkCPU(b, 500) })
	b.Run("ten", func(b *testing.B) { benchmarkCPU(b, 10) })
}

func benchmarkCPU(b *testing.B, working int) {
	const backends, period = 500, 20 * time.Second
	server := startLoad(b, working, "--rate=50")
	if idle := backends - working; idle > 0 {
		background(b, server.Command("pgbench", "--time=3600", "--no-vacuum", fmt.Sprint("--client=", idle),
			"--file="+writeScript(b, "select 1;\n\\sleep 1000 s\n"))) // pgbench does not sleep for 2148 s or more
		server.awaitBackends(backends)
	}
	observer := server.connect(b, "").exec("create role a superuser login", "create role b superuser login")
	sampler, _ := runSampler(b, server.options(b.TempDir()))
	sides := [][]int{
		append(backendsOf(b, observer, "pgctl"), os.Getpid()),
		append([]int{startPGActivity(b, server, "a")}, backendsOf(b, observer, "a")...),
		append([]int{startPGActivity(b, server, "b", "--no-db-size")}, backendsOf(b, observer, "b")...),
	}
	time.Sleep(5 * time.Second) // startup is not measured
	var ratios []float64
	for _, viewer := range []bool{false, false, false, true} {
		var used [3]float64 // milliseconds per second
		backend := -totalCPU(b, sides[0][:1])
		for n, pids := range sides {
			used[n] = -totalCPU(b, pids).Seconds()
		}
		for end := time.Now().Add(period); time.Now().Before(end); {
			if !viewer {
				time.Sleep(period)
				continue
			}
			sample, err := sampler.Latest(testTarget.Name)
			must(b, err)
			_, _ = io.WriteString(io.Discard, toJSON(sample))
			time.Sleep(Interval)
		}
		for n, pids := range sides {
			used[n] = (used[n] + totalCPU(b, pids).Seconds()) * 1000 / period.Seconds()
		}
		backend += totalCPU(b, sides[0][:1])
		b.Logf("viewer %v: sampler %.2f ms/s (backend %.2f), pg_activity %.1f (ratio %.3f), with --no-db-size %.1f (%.3f)",
			viewer, used[0], backend.Seconds()*1000/period.Seconds(), used[1], used[0]/used[1], used[2], used[0]/used[2])
		ratios = append(ratios, used[0]/used[1])
	}
	if s, err := sampler.Latest(testTarget.Name); err != nil || s.Connections == nil || s.Connections.Total < 500 {
		b.Fatalf("the sampler did not see the load: %v, %s", err, s.Problem)
	}
	b.ReportMetric(slices.Max(ratios[:3]), "of-pg_activity")
}

// BenchmarkIdle measures the cost of an idle instance as the difference between sampling 1 and 21 of them. Unlike those
// of a daemon, they get no health checks.
func BenchmarkIdle(b *testing.B) {
	const instances, period = 21, idleStatisticsInterval
	servers := map[string]*testServer{}
	var targets []Target
	for n := range instances {
		targets = append(targets, Target{Name: fmt.Sprint("idle-", n)})
		servers[targets[n].Name] = startServer(b, pgtest.Oldest(b), "shared_buffers=1MB")
	}
	measure := func(targets []Target) (cpu time.Duration, written int64) {
		options := servers["idle-0"].options(b.TempDir())
		options.Targets = func() []Target { return targets }
		options.Locate = func(name string) (*control.Handle, error) { return servers[name].pg, nil }
		_, stop := runSampler(b, options)
		defer stop()
		pids := []int{os.Getpid()}
		time.Sleep(activePeriod + instances*Interval) // until all are idle and their directories are measured
		for _, target := range targets {
			pids = append(pids, backendsOf(b, servers[target.Name].connect(b, ""), "pgctl")...)
		}
		time.Sleep(activePeriod + 2*Interval)
		cpu = totalCPU(b, pids)
		written = historySize(b, options.HistoryDir)
		time.Sleep(period)
		return totalCPU(b, pids) - cpu, historySize(b, options.HistoryDir) - written
	}
	oneCPU, oneWritten := measure(targets[:1])
	allCPU, allWritten := measure(targets)
	b.ReportMetric(float64(oneCPU.Microseconds())/period.Seconds(), "µs/s/host")
	b.ReportMetric(float64(oneWritten)/period.Seconds(), "B/s/host")
	b.ReportMetric(float64((allCPU-oneCPU).Microseconds())/period.Seconds()/(instances-1), "µs/s/instance")
	b.ReportMetric(float64(allWritten-oneWritten)/period.Seconds()/(instances-1), "B/s/instance")
}

// busyScript keeps a client in a transaction all the time, with a new query text in every sample.
const busyScript = `\set aid random(1, 1000000)
\set delta random(-5000, 5000)
\set think random(200, 600)
BEGIN;
UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;
\sleep :think ms
SELECT abalance FROM pgbench_accounts WHERE aid = :aid;
\sleep :think ms
INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES (1, 1, :aid, :delta, CURRENT_TIMESTAMP);
END;
`

// BenchmarkHistory samples 200 backends for the length of one segment, and saves those samples over and over until the
// history spans 24 hours. Segments are compressed separately, so the repetition does not make it smaller.
func BenchmarkHistory(b *testing.B) {
	b.Run("pool", func(b *testing.B) { benchmarkHistory(b, "--rate=200") })
	b.Run("busy", func(b *testing.B) { benchmarkHistory(b, "--file="+writeScript(b, busyScript)) })
}

func benchmarkHistory(b *testing.B, workload string) {
	const segment, day = 300, 24 * time.Hour
	server := startLoad(b, 200, workload)
	sampler, stop := runSampler(b, server.options(b.TempDir()))
	time.Sleep(10 * time.Second)
	var moments []*moment
	for len(moments) < segment {
		if m := sampler.latest.Load(); len(moments) == 0 || m != moments[len(moments)-1] {
			moments = append(moments, m)
		}
		time.Sleep(Interval / 4)
	}
	stop()
	server.Kill()

	options := server.options(b.TempDir())
	r := &recorder{dir: options.HistoryDir, age: day, size: options.HistorySize}
	start := moments[0].time
	end := moments[0].time + day.Milliseconds()
	sampler = New(options)
	for lap := range int64(day / (segment * Interval)) {
		shifted := map[*row]*row{}
		for n, m := range moments {
			shift := lap * (moments[segment-1].time - start + Interval.Milliseconds())
			next := shiftMoment(m, shift, shifted, uint64(lap)*segment+uint64(n))
			must(b, r.save(next))
			sampler.latest.Store(next)
		}
	}
	var opening []time.Duration
	for range 200 {
		at := time.UnixMilli(start + rand.Int64N(end-start-time.Hour.Milliseconds()) + time.Hour.Milliseconds())
		began := time.Now()
		sample, err := sampler.At(testTarget.Name, at)
		if text := toJSON(sample); err != nil || len(sample.Processes) < 200 {
			b.Fatalf("%v: %.200s", err, text)
		}
		opening = append(opening, time.Since(began))
	}
	began := time.Now()
	_, err := sampler.Series(testTarget.Name, time.UnixMilli(start), time.UnixMilli(end), 300)
	must(b, err)
	b.ReportMetric(time.Since(began).Seconds()*1000, "series-ms")
	slices.Sort(opening)
	b.ReportMetric(opening[len(opening)/2].Seconds()*1000, "open-median-ms")
	b.ReportMetric(slices.Max(opening).Seconds()*1000, "open-max-ms")
	b.ReportMetric(float64(historySize(b, options.HistoryDir))/1e6, "MB/day")
	b.ReportMetric(float64(historySize(b, filepath.Join(options.HistoryDir, hostStream)))/1e6, "host-MB/day")
}

// shiftMoment returns m as if it had been taken later. shifted keeps unchanged rows identical, as they are in reality.
func shiftMoment(m *moment, ms int64, shifted map[*row]*row, significant uint64) *moment {
	i := m.instances[testTarget.Name]
	next := &snapshot{header: i.header}
	for _, r := range i.rows {
		if shifted[r] == nil {
			shifted[r] = new(*r)
			for _, column := range []int{colTransactionStart, colQueryStart} {
				if r.numbers[column] != missing {
					shifted[r].numbers[column] += ms / startUnit
				}
			}
		}
		next.rows = append(next.rows, shifted[r])
	}
	i.snapshot = next
	i.significant = significant
	return &moment{time: m.time + ms, host: m.host, instances: map[string]instanceMoment{testTarget.Name: i}}
}
