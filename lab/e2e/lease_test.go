package e2e

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

func signal(t testing.TB, pid int, s syscall.Signal) {
	t.Helper()
	if pid <= 1 { // PID 0 would signal our own process group
		t.Fatalf("no process for signal %v", s)
	}
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatalf("signal %v to process %d: %v", s, pid, err)
	}
}

// freeze suspends the daemons of hosts until thaw is called or the test ends.
func freeze(t *testing.T, hosts ...string) (thaw func()) {
	t.Helper()
	var pids []int
	for _, host := range hosts {
		pids = append(pids, processesOf(t, host).Daemon)
	}
	var once sync.Once
	thaw = func() {
		once.Do(func() {
			for _, pid := range pids {
				_ = syscall.Kill(pid, syscall.SIGCONT) // it may have been killed since
			}
		})
	}
	t.Cleanup(thaw)
	for _, pid := range pids {
		signal(t, pid, syscall.SIGSTOP)
	}
	return thaw
}

// watcher continuously writes to each instance directly and records when it acknowledges.
type watcher struct {
	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
	dsns   map[string]string // by instance; read-only once polling has begun
	mu     sync.Mutex
	spans  map[string][]span // by instance; a pause of over a second starts a new span
}

type span struct{ firstAck, lastSent, lastAck time.Time }

func startWatcher(t *testing.T, cluster string) *watcher {
	t.Helper()
	w := &watcher{dsns: map[string]string{}, spans: map[string][]span{}}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	u, err := url.Parse(dsn(t, cluster))
	if err != nil {
		t.Fatal(err)
	}
	u.RawQuery = "sslmode=require&connect_timeout=2"
	detail := getJSON[api.ClusterDetail](t, "show", cluster)
	addresses := map[string]string{}
	for _, h := range getJSON[[]api.HostDetail](t, "host", "list") {
		addresses[h.Name] = h.Address
	}
	for _, i := range detail.Instances {
		own := *u
		own.Host = fmt.Sprintf("%s:%d", addresses[i.Host], detail.Cluster.Status.Port)
		w.dsns[i.Name] = own.String()
	}

	const write = "CREATE TABLE IF NOT EXISTS watched (at timestamptz); INSERT INTO watched VALUES (now())"
	for instance := range w.dsns {
		w.wg.Go(func() { w.poll(instance, instance, write) })
	}
	t.Cleanup(w.close)
	return w
}

func (w *watcher) close() {
	w.cancel()
	w.wg.Wait()
}

// poll runs sql on an instance repeatedly and records each success under name. Writes fail on standbys.
func (w *watcher) poll(instance, name, sql string) {
	for w.ctx.Err() == nil {
		conn, err := pgx.Connect(w.ctx, w.dsns[instance])
		for err == nil {
			sent := time.Now()
			limited, cancel := context.WithTimeout(w.ctx, 2*time.Second)
			_, err = conn.Exec(limited, sql)
			cancel()
			if err == nil {
				w.record(name, sent, time.Now())
				time.Sleep(5 * time.Millisecond)
			}
		}
		if conn != nil {
			_ = conn.Close(context.Background())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (w *watcher) record(name string, sent, got time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.spans[name]
	if n := len(all); n == 0 || sent.Sub(all[n-1].lastAck) > time.Second {
		all = append(all, span{firstAck: got})
	}
	last := &all[len(all)-1]
	last.lastSent = sent
	last.lastAck = got
	w.spans[name] = all
}

// lastAck returns the time of the last success recorded under name, or the zero time.
func (w *watcher) lastAck(name string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if all := w.spans[name]; len(all) > 0 {
		return all[len(all)-1].lastAck
	}
	return time.Time{}
}

// overlaps describes the pairs of instances that accepted writes at the same time.
func (w *watcher) overlaps() (found []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a, spans := range w.spans {
		for b, others := range w.spans {
			for _, s := range spans {
				for _, o := range others {
					if a != b && s.lastSent.After(o.firstAck) && s.firstAck.Before(o.lastSent) {
						found = append(found, fmt.Sprintf("%s and %s for %s", a, b, s.lastSent.Sub(o.firstAck)))
					}
				}
			}
		}
	}
	return found
}

func leaseManifest(name string, instances int, extra ...string) string {
	fields := strings.Join(append([]string{""}, extra...), ", ")
	return manifest(name, instances, "pgctl: {durability: {mode: lease}"+fields+"}")
}

// waitGuardArmed waits until the primary is open and its guard is armed.
func waitGuardArmed(t *testing.T, cluster string) {
	t.Helper()
	eventually(t, "the primary's guard is armed", func() (bool, string) {
		detail := readDetail(t, cluster)
		for _, i := range detail.Instances {
			if detail.Leadership != nil && i.Incarnation == detail.Leadership.Primary && i.Live != nil {
				return i.Live.GuardArmed && i.Live.Open, i.Live.GuardError
			}
		}
		return false, "no report from the primary"
	})
}

// When the primary's daemon hangs in lease mode, the guard kills the primary at lease expiry, before its
// successor accepts writes. The old primary rejoins as a standby once the daemon resumes.
func TestGuardFencesWhenDaemonHangs(t *testing.T) {
	mainPath(t, "ha")

	apply(t, leaseManifest("hung", 3))
	waitHealthy(t, "hung", 0)
	waitGuardArmed(t, "hung")
	w := startWatcher(t, "hung")
	old, host := primaryOf(t, "hung")
	eventually(t, "the primary accepts writes", func() (bool, string) { return !w.lastAck(old).IsZero(), "" })
	thaw := freeze(t, host)
	start := time.Now() // not earlier: the daemon renews its lease while freeze looks for the process
	const lease = 5 * time.Second
	eventually(t, "another instance accepts writes", func() (bool, string) {
		for _, i := range []string{"hung-0", "hung-1", "hung-2"} {
			if i != old && w.lastAck(i).After(start) {
				return true, ""
			}
		}
		return false, "no new primary"
	})
	last := w.lastAck(old).Sub(start)
	gap := time.Since(start)
	if last > lease+time.Second {
		t.Errorf("%s acknowledged for %s after its daemon hung; its lease is %s", old, last, lease)
	}
	t.Logf("after the daemon hung, %s accepted writes for %s; the new primary took over after %s",
		old, last.Round(time.Millisecond), gap.Round(time.Millisecond))
	thaw()
	waitForEvent(t, "hung", "the guard killed "+old) // until then, the resumed daemon may report its old state
	waitHealthy(t, "hung", 0)
	w.close()
	if found := w.overlaps(); len(found) > 0 {
		t.Errorf("split brain: %v", found)
	}
	purgeCluster(t, "hung")
}

// Restarting the guard does not affect the primary. Status reports the missing guard in the meantime.
func TestGuardRestart(t *testing.T) {
	rareCase(t, "ha")

	apply(t, leaseManifest("calm", 2))
	waitHealthy(t, "calm", 0)
	waitGuardArmed(t, "calm")
	w := startWriter(t, "calm")
	waitForWrites(t, w)
	old, host := primaryOf(t, "calm")
	signal(t, processesOf(t, host).Guard, syscall.SIGTERM)
	eventually(t, "status reports the missing guard", func() (bool, string) {
		status := readStatus(t, "calm")
		return hasProblem(status.ClusterStatus, "primary-unguarded"), fmt.Sprintf("%+v", status)
	})
	mustRun(t, "dev", "start", host)
	waitGuardArmed(t, "calm")
	waitHealthy(t, "calm", 0)
	waitForWrites(t, w)
	if current, _ := primaryOf(t, "calm"); current != old {
		t.Errorf("primary = %s, want %s", current, old)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "calm")
}

// Without a Raft quorum, a lease-mode primary keeps running while all members pass the failsafe check. It
// stops within its lease once a member is unreachable.
func TestFailsafe(t *testing.T) {
	rareCase(t, "ha")

	apply(t, leaseManifest("safe", 2, "placement: {dataCenters: [a]}")) // server dev-1 and agent dev-4
	waitHealthy(t, "safe", 0)
	waitGuardArmed(t, "safe")
	old, host := primaryOf(t, "safe")
	other := "dev-4"
	if host == other {
		other = "dev-1"
	}
	hosts := []string{hostOf(t, "safe", "safe-0"), hostOf(t, "safe", "safe-1")}
	if !slices.Contains(hosts, "dev-1") || !slices.Contains(hosts, "dev-4") {
		t.Fatalf("hosts = %v, want dev-1 and dev-4", hosts)
	}
	w := startWatcher(t, "safe")
	eventually(t, "the primary accepts writes", func() (bool, string) { return !w.lastAck(old).IsZero(), "" })
	thaw := freeze(t, "dev-2", "dev-3")
	start := time.Now()
	eventually(t, "two lease periods have passed", func() (bool, string) {
		if silent := time.Since(w.lastAck(old)); silent > 3*time.Second {
			t.Fatalf("%s stopped %s after quorum loss although its standby is reachable", old, time.Since(start)-silent)
		}
		return time.Since(start) > 12*time.Second, ""
	})
	last := freeze(t, other)
	start = time.Now()
	eventually(t, "the primary stops", func() (bool, string) {
		return time.Since(w.lastAck(old)) > 3*time.Second, "still accepting writes"
	})
	if held := w.lastAck(old).Sub(start); held > 6*time.Second {
		t.Errorf("%s accepted writes for too long (%s) with its standby unreachable", old, held)
	} else {
		t.Logf("%s accepted writes for %s with its standby unreachable", old, held.Round(time.Millisecond))
	}
	last()
	thaw()
	waitHealthy(t, "safe", 0)
	w.close()
	if found := w.overlaps(); len(found) > 0 {
		t.Errorf("split brain: %v", found)
	}
	purgeCluster(t, "safe")
}

// The guard's resident memory is small and locked.
func TestGuardMemory(t *testing.T) {
	rareCase(t, "ha")

	if withRace {
		t.Skip("the race detector multiplies the memory")
	}
	for _, host := range []string{"dev-1", "dev-2", "dev-3", "dev-4"} {
		proc := fmt.Sprintf("/proc/%d/", processesOf(t, host).Guard)
		kilobytes := func(file, key string) (sum int) {
			text, err := os.ReadFile(proc + file)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(text)) {
				var n int
				if rest, ok := strings.CutPrefix(line, key+":"); ok {
					if _, err := fmt.Sscan(rest, &n); err != nil {
						t.Fatal(err)
					}
					sum += n
				}
			}
			return sum
		}
		resident := kilobytes("status", "VmRSS")
		covered := kilobytes("status", "VmLck")
		own, locked := kilobytes("smaps", "Pss"), kilobytes("smaps", "Locked") // shared pages count proportionally
		t.Logf("%s: RSS %d kB, PSS %d kB, Locked %d kB, VmLck %d kB", host, resident, own, locked, covered)
		if resident > 16<<10 { // usually 11 MB; the shared pages of the binary have been seen to add 2 MB at once
			t.Errorf("the guard of %s has %d kB resident, 16 MB are allowed", host, resident)
		}
		if os.Geteuid() != 0 {
			t.Skip("needs root, or CAP_IPC_LOCK, to lock memory")
		}
		if covered == 0 || locked*100 < own*95 {
			t.Errorf("only %d of %d kB are locked", locked, own)
		}
	}
}
