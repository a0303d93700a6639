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

	"github.com/pgctl/pgctl/node/api"
)

func signal(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if pid <= 1 { // for kill, 0 is we ourselves
		t.Fatalf("no process for signal %v", s)
	}
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatalf("signal %v to process %d: %v", s, pid, err)
	}
}

// freeze stops the daemons of hosts in the middle of whatever they do, and lets them go on at the end of the
// test if it did not.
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

// watcher is an outside client of every single instance: it writes to each of them all the time, and
// remembers when each acknowledged.
type watcher struct {
	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
	dsns   map[string]string // by instance
	mu     sync.Mutex
	spans  map[string][]span // by instance; a new one after each pause of a second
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
	for _, h := range getJSON[[]api.HostDetail](t, "hosts") {
		addresses[h.Name] = h.Address
	}
	for _, i := range detail.Instances {
		own := *u
		own.Host = fmt.Sprintf("%s:%d", addresses[i.Host], detail.Cluster.Port)
		w.dsns[i.Name] = own.String()
		w.wg.Go(func() {
			w.poll(i.Name, i.Name, "CREATE TABLE IF NOT EXISTS watched (at timestamptz); INSERT INTO watched VALUES (now())")
		})
	}
	t.Cleanup(w.close)
	return w
}

func (w *watcher) close() {
	w.cancel()
	w.wg.Wait()
}

// poll tries one instance again and again, and notes its answers under a name; a standby refuses to write.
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
			_ = conn.Close(context.Background()) // it is broken, or a standby's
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
	last.lastSent, last.lastAck = sent, got
	w.spans[name] = all
}

// lastAck says when an instance acknowledged last; the zero time for never.
func (w *watcher) lastAck(name string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if all := w.spans[name]; len(all) > 0 {
		return all[len(all)-1].lastAck
	}
	return time.Time{}
}

// overlaps are pairs of instances that wrote side by side.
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
	return manifest(name, instances, "pgctl: {durability: {mode: lease}"+strings.Join(append([]string{""}, extra...), ", ")+"}")
}

// waitGuardArmed waits until the leader is watched by its guard.
func waitGuardArmed(t *testing.T, cluster string) {
	t.Helper()
	eventually(t, "the leader is armed", func() (bool, string) {
		detail := getJSON[api.ClusterDetail](t, "show", cluster)
		for _, i := range detail.Instances {
			if detail.Leadership != nil && i.Incarnation == detail.Leadership.Primary && i.Live != nil {
				return i.Live.Armed && i.Live.Open, i.Live.Unguarded
			}
		}
		return false, "it is not heard of"
	})
}

// The daemon of a lease cluster's leader hangs: its guard kills the leader when its lease is over, another
// one takes over, and the two never write side by side. When the daemon goes on it finds a standby's work.
func TestGuardFencesWhenDaemonHangs(t *testing.T) {
	apply(t, leaseManifest("hung", 3))
	waitHealthy(t, "hung", 0)
	waitGuardArmed(t, "hung")
	w := startWatcher(t, "hung")
	old, host := primaryOf(t, "hung")
	eventually(t, "the leader acknowledges", func() (bool, string) { return !w.lastAck(old).IsZero(), "" })
	start := time.Now()
	thaw := freeze(t, host)
	const lease = 5 * time.Second
	eventually(t, "another one acknowledges", func() (bool, string) {
		for _, i := range []string{"hung-0", "hung-1", "hung-2"} {
			if i != old && w.lastAck(i).After(start) {
				return true, ""
			}
		}
		return false, "nobody does"
	})
	last, gap := w.lastAck(old).Sub(start), time.Since(start)
	if last > lease+time.Second {
		t.Errorf("%s acknowledged for %s after its daemon hung; its lease is %s", old, last, lease)
	}
	t.Logf("the daemon hung; %s acknowledged for another %s, the next leader after %s", old, last.Round(time.Millisecond), gap.Round(time.Millisecond))
	thaw()
	waitHealthy(t, "hung", 0)
	w.close()
	if found := w.overlaps(); len(found) > 0 {
		t.Errorf("they wrote side by side: %v", found)
	}
	if events := mustRun(t, "events", "hung"); !strings.Contains(events, "the guard killed "+old) {
		t.Errorf("no event says so:\n%s", events)
	}
	purgeCluster(t, "hung")
}

// A guard that is stopped and started again touches nothing; status says so while it is away.
func TestGuardRestart(t *testing.T) {
	apply(t, leaseManifest("calm", 2))
	waitHealthy(t, "calm", 0)
	waitGuardArmed(t, "calm")
	w := startWriter(t, "calm")
	waitForWrites(t, w)
	old, host := primaryOf(t, "calm")
	signal(t, processesOf(t, host).Guard, syscall.SIGTERM)
	eventually(t, "status says that no guard watches", func() (bool, string) {
		status := getJSON[api.Status](t, "status", "calm")
		return strings.Contains(fmt.Sprint(status.Problems), "no guard is watching primary"), fmt.Sprintf("%+v", status)
	})
	mustRun(t, "dev", "start", host)
	waitGuardArmed(t, "calm")
	waitHealthy(t, "calm", 0)
	waitForWrites(t, w)
	if current, _ := primaryOf(t, "calm"); current != old {
		t.Errorf("%s leads instead of %s", current, old)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "calm")
}

// Without a majority of the servers a leader by lease goes on for as long as all its members agree; when one
// of them does not answer it stops in time.
func TestFailsafe(t *testing.T) {
	apply(t, leaseManifest("safe", 2, "placement: {dataCenters: [a]}")) // dev-1 and dev-4, of which the latter is no server
	waitHealthy(t, "safe", 0)
	waitGuardArmed(t, "safe")
	old, host := primaryOf(t, "safe")
	other := "dev-4"
	if host == other {
		other = "dev-1"
	}
	if hosts := []string{hostOf(t, "safe", "safe-0"), hostOf(t, "safe", "safe-1")}; !slices.Contains(hosts, "dev-1") || !slices.Contains(hosts, "dev-4") {
		t.Fatalf("on %v", hosts)
	}
	w := startWatcher(t, "safe")
	eventually(t, "the leader acknowledges", func() (bool, string) { return !w.lastAck(old).IsZero(), "" })
	thaw := freeze(t, "dev-2", "dev-3")
	start := time.Now()
	eventually(t, "two leases are over", func() (bool, string) {
		if silent := time.Since(w.lastAck(old)); silent > 3*time.Second {
			t.Fatalf("%s stopped %s after the servers, although its member agrees", old, time.Since(start)-silent)
		}
		return time.Since(start) > 12*time.Second, ""
	})
	last := freeze(t, other)
	start = time.Now()
	eventually(t, "it stops", func() (bool, string) {
		return time.Since(w.lastAck(old)) > 3*time.Second, "it acknowledges"
	})
	if held := w.lastAck(old).Sub(start); held > 6*time.Second {
		t.Errorf("%s acknowledged for %s although a member did not answer", old, held)
	} else {
		t.Logf("%s acknowledged for %s without an answer of its member", old, held.Round(time.Millisecond))
	}
	last()
	thaw()
	waitHealthy(t, "safe", 0)
	w.close()
	if found := w.overlaps(); len(found) > 0 {
		t.Errorf("they wrote side by side: %v", found)
	}
	purgeCluster(t, "safe")
}

// Every guard of the playground is the real program: what it holds in memory is small, and locked.
func TestGuardMemory(t *testing.T) {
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
		resident, covered := kilobytes("status", "VmRSS"), kilobytes("status", "VmLck")
		own, locked := kilobytes("smaps", "Pss"), kilobytes("smaps", "Locked") // pages that the guards share count in parts
		t.Logf("%s: %d kB resident; of its share of %d kB, %d kB are locked; %d kB of addresses are covered", host, resident, own, locked, covered)
		if resident > 12<<10 {
			t.Errorf("the guard of %s has %d kB resident, 12 MB are allowed", host, resident)
		}
		if os.Geteuid() != 0 {
			t.Skip("needs root, or CAP_IPC_LOCK, to lock memory")
		}
		if covered == 0 || locked*100 < own*95 {
			t.Errorf("only %d of %d kB are locked", locked, own)
		}
	}
}
