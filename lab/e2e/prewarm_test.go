package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const (
	hotRows  = 250_000 // 40 MB with the index
	hotBytes = 30 << 20
)

// A standby whose cache was cold answers from memory after a switchover, and after a failover that follows at once.
func TestSuccessorIsWarm(t *testing.T) {
	mainPath(t, "ha")

	standbys := createHotCluster(t, "warm")
	coolDown(t, "warm", standbys[0])
	if read := readsOfLookups(t, instanceDSN(t, "warm", hostOf(t, "warm", standbys[0])), hotRows); read < hotBytes/3 {
		t.Fatalf("a cold standby read only %d bytes", read)
	}
	coolDown(t, "warm", standbys[0])

	mustRun(t, "system", "setting", "set", "prewarm.rate", "50Mi")
	mustRun(t, "switchover", "warm", "--to", standbys[0], "--yes")
	checkWarmPrimary(t, "warm")

	// These have lost the list with their daemons, and get it from a primary that has not made its own yet.
	waitHealthy(t, "warm", 2)
	for _, standby := range currentStandbys(t, "warm") {
		coolDown(t, "warm", standby)
		waitForWarmth(t, "warm", standby, model.WarmthComplete, hotBytes)
	}
	metrics := requestWithToken(t, raftLeader(t), createToken(t, "scraper", "--team", "acme"), "GET", "/metrics")
	if !containsAll(metrics, []string{"pgctl_cluster_prewarm_hot_bytes{", "pgctl_cluster_prewarm_cached_bytes{"}) {
		t.Errorf("metrics are missing:\n%s", metrics)
	}

	losePrimaryHost(t, "warm")
	checkWarmPrimary(t, "warm")
}

// A switchover waits only so long for a slow load, which the new primary then completes.
func TestNewPrimaryCompletesSlowLoad(t *testing.T) {
	rareCase(t, "ha")

	target := createHotCluster(t, "slow")[0]
	coolDown(t, "slow", target)
	mustRun(t, "system", "setting", "set", "prewarm.rate", "1M")

	if out := mustRun(t, "switchover", "slow", "--to", target, "--yes"); !strings.Contains(out, "loading the rest") {
		t.Errorf("no progress was shown:\n%s", out)
	}
	if events := mustRun(t, "events", "slow"); !strings.Contains(events, "the switchover goes ahead") {
		t.Errorf("no event says that the load was incomplete:\n%s", events)
	}
	waitForWarmth(t, "slow", target, model.WarmthLoading, hotBytes)
	if status, _ := runCLI("", "status", "slow"); !strings.Contains(status, "of hot blocks in memory") {
		t.Errorf("the status does not show the load:\n%s", status)
	}

	mustRun(t, "system", "setting", "set", "prewarm.rate", "50Mi")
	waitForWarmth(t, "slow", target, "", 0)
	checkWarmPrimary(t, "slow")
}

// createHotCluster turns prewarming off, and returns the standbys of a cluster whose primary has hotRows in memory.
func createHotCluster(t *testing.T, cluster string) []string {
	var fs unix.Statfs_t
	if err := unix.Statfs(testbed.dir, &fs); err != nil || fs.Type == unix.TMPFS_MAGIC {
		t.Skip("/var/tmp is in memory, where no cache can be cold")
	}

	mustRun(t, "system", "setting", "set", "prewarm.rate", "off")
	apply(t, manifest(cluster, 3))
	commit(t, dsn(t, cluster), fmt.Sprintf(`create table pgbench_accounts (aid int primary key, filler char(100));
		insert into pgbench_accounts select generate_series(1, %d), ''`, hotRows))
	commit(t, dsn(t, cluster), "vacuum (freeze, analyze) pgbench_accounts")
	waitHealthy(t, cluster, 2)
	return currentStandbys(t, cluster)
}

func currentStandbys(t testing.TB, cluster string) (names []string) {
	primary, _ := primaryOf(t, cluster)
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		if i.Name != primary {
			names = append(names, i.Name)
		}
	}
	return names
}

// agentConninfo takes the port and the socket from postmaster.pid, which also works for an earlier pgctl.
func agentConninfo(t testing.TB, cluster, instance string) string {
	t.Helper()
	text, err := os.ReadFile(dataDirOf(t, cluster, instance) + "/postmaster.pid")
	lines := strings.Split(string(text), "\n")
	if len(lines) < 5 {
		t.Fatalf("%s is not running: %v", instance, err)
	}
	return fmt.Sprintf("port=%s host=%s user=pgctl dbname=postgres", lines[3], lines[4])
}

// coolDown has the effect of a reboot on a standby, which has no WAL to replay afterwards.
func coolDown(t testing.TB, cluster, standby string) {
	t.Helper()
	primary, _ := primaryOf(t, cluster)
	onPrimary := agentConninfo(t, cluster, primary)
	onStandby := agentConninfo(t, cluster, standby)
	commit(t, onPrimary, "checkpoint")
	end, _ := queryText(t, onPrimary, "pg_current_wal_flush_lsn()")
	eventually(t, standby+" has replayed the checkpoint", func() (bool, string) {
		done, err := queryText(t, onStandby, "pg_last_wal_replay_lsn() >= $1::pg_lsn", end)
		return done == "true", fmt.Sprint(err)
	})
	commit(t, onStandby, "checkpoint")

	host := hostOf(t, cluster, standby)
	paths, _ := filepath.Glob(dataDirOf(t, cluster, standby) + "/base/*/*")
	mustRun(t, "dev", "kill", host)
	for _, path := range paths {
		if f, err := os.Open(path); err == nil {
			_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // TestSuccessorIsWarm checks the effect
			_ = f.Close()
		}
	}

	mustRun(t, "dev", "start", host)
	eventually(t, standby+" is running", func() (bool, string) {
		_, err := queryText(t, onStandby, "1")
		return err == nil, fmt.Sprint(err)
	})
	waitHealthy(t, cluster, 2)
}

// losePrimaryHost kills the host of the primary, and returns it once there is a new primary.
func losePrimaryHost(t testing.TB, cluster string) (host string) {
	t.Helper()
	conninfo := dsn(t, cluster)
	_, host = primaryOf(t, cluster)
	mustRun(t, "dev", "kill", host)
	eventually(t, "there is a new primary", func() (bool, string) {
		_, err := queryText(t, conninfo, "1")
		return err == nil, fmt.Sprint(err)
	})
	return host
}

func waitForWarmth(t testing.TB, cluster, instance string, state model.WarmthState, minHot int64) {
	t.Helper()
	eventually(t, fmt.Sprintf("the warmth of %s is %q", instance, state), func() (bool, string) {
		for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
			if i.Name == instance && i.Live != nil {
				return i.Live.Warmth.State == state && i.Live.Warmth.HotBytes >= minHot, fmt.Sprint(i.Live.Warmth)
			}
		}
		return false, "no report"
	})
}

func checkWarmPrimary(t *testing.T, cluster string) {
	t.Helper()
	primary, _ := primaryOf(t, cluster)
	conninfo := dsn(t, cluster)
	dataDir := dataDirOf(t, cluster, primary)

	before, canTell := everCached(dataDir)
	read := int64(readsOfLookups(t, conninfo, hotRows))
	if after, _ := everCached(dataDir); canTell {
		read = min(read, after-before) // the rest is not of relations, or had been loaded and was evicted
	}
	if read > hotBytes/40 {
		t.Errorf("the new primary read %d bytes from disk that had not been loaded", read)
	}
}

// everCached returns the bytes of a data directory's relations that the kernel has cached since coolDown, including
// those that it has evicted again; see cachestat(2). Proactive reclaim can take megabytes at any moment, but neither
// that nor reading them again changes the result. It returns false before Linux 6.5.
func everCached(dataDir string) (total int64, ok bool) {
	paths, _ := filepath.Glob(dataDir + "/base/*/*")
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			continue // it has just been removed
		}

		var pages unix.Cachestat_t
		err = unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0)
		_ = f.Close()
		if err != nil {
			return 0, false
		}
		total += int64(pages.Cache+pages.Evicted) * int64(os.Getpagesize())
	}
	return total, true
}

// readsOfLookups returns the bytes that a new session reads from disk to find 3,000 random rows.
func readsOfLookups(t testing.TB, conninfo string, rows int) uint64 {
	t.Helper()
	var conn *pgx.Conn
	eventually(t, "a session is open", func() (bool, string) {
		var err error
		conn, err = pgx.Connect(t.Context(), conninfo)
		return err == nil, fmt.Sprint(err)
	})
	defer conn.Close(t.Context())

	random := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		_, err := conn.Exec(t.Context(), "select filler from pgbench_accounts where aid = $1", random.IntN(rows))
		if err != nil {
			t.Fatal(err)
		}
	}

	backend, err := procfs.NewProc(int(conn.PgConn().PID()))
	if err != nil {
		t.Fatal(err)
	}
	counters, err := backend.IO()
	if err != nil {
		t.Fatal(err)
	}
	return counters.ReadBytes
}
