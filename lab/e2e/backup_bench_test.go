package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
)

const (
	benchRounds = 3
	benchRows   = 7_200_000 // per round; all rounds together fill 5 GB, which compress 3:1
	benchBin    = "/usr/lib/postgresql/15/bin/"
)

// backupTool is one side of BenchmarkBackup: a PostgreSQL server, and the tool that archives its WAL.
type backupTool struct {
	name, pgdata, conninfo string
	backup                 func(full bool)
	// restore returns the connection string of a promoted copy, and a function that removes it. more has further fields
	// of spec.clone.
	restore func(lsn, more string) (conninfo string, remove func())
}

// BenchmarkBackup compares pgctl with pgBackRest on equal databases, in turns. Each round of the load doubles as a WAL
// backlog. A backup lasts until its WAL is archived, and a restore until the copy accepts writes. Run it with
// -benchtime 1x.
func BenchmarkBackup(b *testing.B) {
	tools := []backupTool{startPgctlSide(b), startPgBackRestSide(b)}
	peak := 0.0
	rounds := roundsOr(b, benchRounds)
	compare := func(what string, rounds int, measure func(backupTool) time.Duration) {
		var ratios []float64
		for round := range rounds {
			var seconds [2]float64
			for turn := range tools {
				n := (round + turn) % 2
				syscall.Sync() // neither side pays for the other's writes
				stop := watchJobMemory()
				seconds[n] = measure(tools[n]).Seconds()
				peak = max(peak, stop())
			}
			load, _ := os.ReadFile("/proc/loadavg")
			fmt.Printf("%s: pgctl %.2f s, pgBackRest %.2f s, ratio %.2f; peak %.0f MB; load %s\n",
				what, seconds[0], seconds[1], seconds[0]/seconds[1], peak, bytes.Fields(load)[0])
			ratios = append(ratios, seconds[0]/seconds[1])
		}
		slices.Sort(ratios)
		b.ReportMetric(ratios[len(ratios)/2], what+"-ratio")
	}
	compare("wal", benchRounds, func(t backupTool) time.Duration { return t.archiveBacklog(b) })
	for _, t := range tools {
		t.sql(b, "vacuum freeze", "checkpoint")
		t.drainWAL(b)
		fmt.Printf("%s: %s\n", t.name, t.sql(b, "select pg_size_pretty(pg_database_size('postgres'))"))
	}
	compare("backup", rounds, func(t backupTool) time.Duration {
		began := time.Now()
		t.backup(true)
		return time.Since(began)
	})
	compare("restore", rounds, func(t backupTool) time.Duration { return t.timeRestore(b, "") })
	compare("increment", rounds, func(t backupTool) time.Duration {
		t.changePages(b)
		began := time.Now()
		t.backup(false)
		return time.Since(began)
	})
	b.ReportMetric(peak, "peak-MB")
	fmt.Print(mustRun(b, "backup", "list", "bench"))
	tools[0].measureRestic(b)
}

// BenchmarkCopies measures what pgBackRest has no part in, with the data of BenchmarkBackup.
func BenchmarkCopies(b *testing.B) {
	t := startPgctlSide(b)
	for range benchRounds {
		t.load(b)
	}
	t.sql(b, "vacuum freeze", "checkpoint")
	t.drainWAL(b)
	if os.Getenv(prebuiltEnv) == "" { // a baseline has no second repository
		b.Run("s3", t.measureS3Latency)
	}
	b.Run("reinit", t.measureReinit)
}

// measureS3Latency prints the times of a full backup and its restore with S3, with and without a delay in each request.
func (t backupTool) measureS3Latency(b *testing.B) {
	defer apply(b, mustRun(b, "export"))
	s3 := startFaultyS3(b)
	mustRun(b, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	apply(b, strings.Replace(mustRun(b, "export"), "    backup:\n", fmt.Sprintf(
		"    backup:\n      second: {repository: 's3://%s/pg', endpoint: '%s', region: us-east-1, credentialsSecret: s3}\n",
		s3test.Bucket, s3.url), 1))
	mustRun(b, "backup", "create", "bench", "--second", "--wait")        // joins the first one
	for _, delay := range []time.Duration{0, 30 * time.Millisecond, 0} { // the service has no room for more
		s3.inject("", "", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(delay)
			s3.service.ServeHTTP(w, r)
		})
		syscall.Sync()
		began := time.Now()
		mustRun(b, "backup", "create", "bench", "--second", "--full", "--wait")
		took := time.Since(began)
		all := getJSON[api.Backups](b, "backup", "list", "bench").SecondRepository.Backups
		fmt.Printf("S3 with %s per request: backup %.2f s, restore %.2f s\n", delay, took.Seconds(),
			t.timeRestore(b, "backup: "+all[len(all)-1].ID).Seconds())
	}
}

// BenchmarkManyFiles reports the memory of backups, a drill and a copy of a data directory with 200,000 files.
func BenchmarkManyFiles(b *testing.B) {
	t := startPgctlSide(b)
	benchRun(b, exec.Command("sh", "-c", "cd "+t.pgdata+"/base/5 && seq 200000 | split -l 1 -a 6 -d - file && "+
		"chown -R --reference=. ."))
	stop := watchJobMemory()
	t.backup(true)
	t.backup(false)
	mustRun(b, "backup", "verify", "bench", "--wait")
	began := time.Now()
	two := strings.Replace(mustRun(b, "export"), "numberOfInstances: 1", "numberOfInstances: 2", 1)
	if out, err := runCLI(two, "apply", "-f", "-", "--wait", "--timeout", "10m"); err != nil {
		b.Fatal(err, out)
	}
	b.ReportMetric(time.Since(began).Seconds(), "standby-s")
	b.ReportMetric(stop(), "peak-MB")
}

// changePages updates a row in 1% of the pages, at random.
func (t backupTool) changePages(b *testing.B) {
	t.sql(b, `update orders set customer = 0 where ctid = any (array(select format('(%s,%s)',
		(random() * relpages)::int, (1 + random() * 20)::int)::tid
		from pg_class, generate_series(1, relpages / 100) where relname = 'orders'))`, "checkpoint")
	syscall.Sync()
}

// measureRestic prints what a general-purpose deduplicating program, if it is installed, stores of such a change.
func (t backupTool) measureRestic(b *testing.B) {
	if _, err := exec.LookPath("restic"); err != nil {
		return
	}
	repository := benchDir(b, "restic")
	restic := func(args ...string) string {
		return benchRun(b, exec.Command("env", append([]string{"RESTIC_PASSWORD=x", "restic", "--no-cache", "-r", repository},
			args...)...))
	}
	restic("init")
	for range 2 {
		t.changePages(b)
		began := time.Now()
		added := regexp.MustCompile(`Added to .*`).FindString(restic("backup", t.pgdata+"/base"))
		fmt.Printf("restic: %.2f s; %s\n", time.Since(began).Seconds(), added)
	}
	benchRun(b, exec.Command("rm", "-r", repository))
}

// measureReinit prints the time and the network traffic of a new standby, and of reinitializing one that differs in
// 1% of its pages: in turns on the file system of the playground and on XFS, which has reflinks.
func (t backupTool) measureReinit(b *testing.B) {
	measure := func(what string, do func()) {
		sent := func() uint64 {
			self, _ := procfs.Self()
			devices, _ := self.NetDev() // a failure shows as no traffic
			return devices["lo"].TxBytes
		}
		syscall.Sync()
		began := time.Now()
		before := sent()
		do()
		fmt.Printf("%s: %.2f s, %d MB sent\n", what, time.Since(began).Seconds(), (sent()-before)>>20)
	}
	_, primary := primaryOf(b, "bench")
	xfs := map[bool]string{true: "dev-2", false: "dev-3"}[primary == "dev-3"]
	if os.Getenv(prebuiltEnv) == "" { // a baseline makes no reflinks
		mountXFS(b, xfs, 30<<30)
	}
	for n := 1; n <= 2; n++ {
		measure("new standby", func() {
			apply(b, strings.Replace(mustRun(b, "export"), fmt.Sprint("Instances: ", n), fmt.Sprint("Instances: ", n+1), 1))
			waitHealthy(b, "bench", n)
		})
	}
	for _, name := range slices.Repeat([]string{"bench-1", "bench-2"}, roundsOr(b, benchRounds)) {
		pgdata := dataDirOf(b, "bench", name)
		standby := backupTool{conninfo: t.conninfo + " host=" + filepath.Join(pgdata, "../../../../../run")}
		old, _ := filepath.Glob(pgdata + "/../../*.diverged-*")
		benchRun(b, exec.Command("rm", append([]string{"-rf"}, old...)...))
		standby.sql(b, "select pg_wal_replay_pause()")
		t.changePages(b)
		measure("reinit on "+benchRun(b, exec.Command("stat", "-fc", "%T", pgdata)),
			func() { mustRun(b, "reinit", "bench", name, "--wait") })
	}
	if testing.Verbose() {
		fmt.Print(mustRun(b, "events", "bench"))
	}
}

func (t backupTool) sql(b *testing.B, statements ...string) string {
	b.Helper()
	args := []string{"-XAtq", "-v", "ON_ERROR_STOP=1", t.conninfo}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	return benchRun(b, exec.Command(benchBin+"psql", args...))
}

func benchRun(b *testing.B, c *exec.Cmd) string {
	b.Helper()
	c.Dir = "/"
	out, err := c.CombinedOutput()
	if err != nil {
		b.Fatalf("%s: %v\n%s", c, err, out)
	}
	return strings.TrimSpace(string(out))
}

// asPostgres returns a command that runs as PostgreSQL's OS user.
func asPostgres(args ...string) *exec.Cmd {
	if os.Getuid() == 0 {
		args = append([]string{"runuser", "-u", "postgres", "--"}, args...)
	}
	return exec.Command(args[0], args[1:]...)
}

// drainWAL ends the current segment and waits until everything is archived.
func (t backupTool) drainWAL(b *testing.B) {
	t.sql(b, "select pg_current_xact_id()", "select pg_switch_wal()")
	t.awaitArchived(b)
}

func (t backupTool) awaitArchived(b *testing.B) {
	for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if ready, _ := filepath.Glob(t.pgdata + "/pg_wal/archive_status/*.ready"); len(ready) == 0 {
			return
		} else if time.Now().After(deadline) {
			b.Fatalf("%s has not archived %d segments", t.name, len(ready))
		}
	}
}

func (t backupTool) suspendArchiver(b *testing.B) (resume func()) {
	archiver, err := strconv.Atoi(t.sql(b, "select pid from pg_stat_activity where backend_type = 'archiver'"))
	if err != nil || syscall.Kill(archiver, syscall.SIGSTOP) != nil {
		b.Fatalf("cannot suspend the archiver of %s: %v", t.name, err)
	}
	return func() { _ = syscall.Kill(archiver, syscall.SIGCONT) }
}

func (t backupTool) load(b *testing.B) {
	t.sql(b, "create table if not exists orders (id bigint, customer int, placed timestamptz, token bytea, note text)",
		fmt.Sprintf(`insert into orders select n, hashint4(n) %% 100000, '2026-01-01'::timestamptz + n * interval '1 s',
			sha512(int8send(n)), rpad('order ' || n, 112, ' for standard delivery') from (select generate_series(1, %d) n) s`,
			benchRows), "select pg_switch_wal()", "checkpoint")
}

// archiveBacklog loads rows while the archiver is suspended, and returns how long it then takes to catch up.
func (t backupTool) archiveBacklog(b *testing.B) time.Duration {
	resume := t.suspendArchiver(b)
	defer resume()
	t.load(b)
	syscall.Sync()
	began := time.Now()
	resume()
	t.awaitArchived(b)
	return time.Since(began)
}

func (t backupTool) timeRestore(b *testing.B, more string) time.Duration {
	lsn := t.sql(b, "select pg_current_wal_insert_lsn() from pg_logical_emit_message(false, 'bench', '')")
	t.drainWAL(b)
	began := time.Now()
	conninfo, remove := t.restore(lsn, more)
	took := time.Since(began)
	defer remove()
	rows := backupTool{conninfo: conninfo}.sql(b, "create table written ()", "select count(*) from orders")
	if rows != strconv.Itoa(benchRounds*benchRows) {
		b.Fatalf("%s restored %s rows", t.name, rows)
	}
	return took
}

// watchJobMemory watches the processes of pgctl that back up, restore or archive. stop returns the largest resident
// size of any of them, in MB.
func watchJobMemory() (stop func() float64) {
	done := make(chan struct{})
	result := make(chan uint64)
	go func() {
		var peak uint64
		for {
			select {
			case <-done:
				result <- peak
				return
			case <-time.After(200 * time.Millisecond):
			}
			all, _ := procfs.AllProcs()
			for _, p := range all {
				args, _ := p.CmdLine()
				if len(args) > 2 && args[0] == testbed.binary && (args[1] == "wal" || args[1] == "job") {
					status, _ := p.NewStatus() // zero if it has exited
					peak = max(peak, status.VmHWM)
				}
			}
		}
	}()
	return func() float64 {
		close(done)
		return float64(<-result) / (1 << 20)
	}
}

func benchDir(b *testing.B, name string) string {
	dir := filepath.Join(filepath.Dir(testbed.dir), name)
	benchRun(b, exec.Command("mkdir", "-m", "777", dir))
	return dir
}

func startPgctlSide(b *testing.B) backupTool {
	create := func(name string, extra ...string) (pgdata, conninfo string) {
		text := strings.Replace(manifest(name, 1, extra...), `"15"`, `"15", parameters: {autovacuum: "off"}`, 1)
		if out, err := runCLI(text, "apply", "-f", "-", "--wait"); err != nil {
			b.Fatalf("apply: %v\n%s", err, out)
		} else if testing.Verbose() {
			fmt.Print(out)
		}
		detail := getJSON[api.ClusterDetail](b, "show", name)
		i := detail.Instances[0]
		return filepath.Join(testbed.dir, i.Host, "data/instances", i.Name, string(i.Incarnation), "pgdata"),
			fmt.Sprintf("host=%s/%s/run port=%d user=pgctl dbname=postgres", testbed.dir, i.Host, detail.Cluster.Status.Port)
	}
	t := backupTool{name: "pgctl"}
	copies := 0
	t.pgdata, t.conninfo = create("bench", "patroni: {initdb: {wal-segsize: '16', data-checksums: 'true'}}",
		"pgctl: {backup: {repository: "+benchDir(b, "repository")+"}}")
	knowsFull := strings.Contains(mustRun(b, "backup", "create", "--help"), "--full") // a baseline may not
	t.backup = func(full bool) {
		args := []string{"backup", "create", "bench", "--wait"}
		if full && knowsFull {
			args = append(args, "--full")
		}
		mustRun(b, args...)
	}
	t.backup(false) // joins the first one
	t.restore = func(lsn, more string) (string, func()) {
		copies++
		name := fmt.Sprint("bench-copy", copies)
		pgdata, conninfo := create(name, "clone: {cluster: bench, lsn: "+lsn+", "+more+"}")
		return conninfo, func() {
			purgeCluster(b, name)
			eventually(b, name+" is stopped", func() (bool, string) {
				_, err := os.Stat(pgdata + "/postmaster.pid")
				return err != nil, "it is still running"
			})
			_ = os.RemoveAll(pgdata) // or the daemon would do so during a measurement
		}
	}
	return t
}

func startPgBackRestSide(b *testing.B) backupTool {
	dir := benchDir(b, "pgbackrest")
	pgbackrest := func(args ...string) {
		benchRun(b, asPostgres(append([]string{"pgbackrest", "--config=" + dir + "/conf", "--stanza=bench"}, args...)...))
	}
	start := func(pgdata, port, options string) (conninfo string, stop func()) {
		pgCtl := []string{benchBin + "pg_ctl", "-D", pgdata, "-l", pgdata + ".log"}
		benchRun(b, asPostgres(append(pgCtl, "start", "-t", "600", "-o",
			"-h '' -c autovacuum=off -c hot_standby=off -k "+dir+" -p "+port+" "+options)...))
		return "host=" + dir + " port=" + port + " user=postgres dbname=postgres",
			func() { benchRun(b, asPostgres(append(pgCtl, "stop", "-m", "immediate")...)) }
	}
	t := backupTool{name: "pgBackRest", pgdata: dir + "/data"}
	// Level 1 is what pgctl uses, and faster than the default.
	conf := strings.ReplaceAll("[global]\nrepo1-path=DIR/repository\nlock-path=DIR\nspool-path=DIR\nlog-level-file=off\n"+
		"compress-type=zst\ncompress-level=1\nprocess-max=2\narchive-async=y\nstart-fast=y\nrepo1-retention-full=7\n"+
		"[bench]\npg1-path=DIR/data\npg1-socket-path=DIR\npg1-user=postgres\n", "DIR", dir)
	if err := os.WriteFile(dir+"/conf", []byte(conf), 0o644); err != nil {
		b.Fatal(err)
	}
	benchRun(b, asPostgres(benchBin+"initdb", "-D", t.pgdata, "-U", "postgres", "--data-checksums"))
	conninfo, stop := start(t.pgdata, "5432",
		"-c archive_mode=on -c archive_command='pgbackrest --config="+dir+"/conf --stanza=bench archive-push %p'")
	b.Cleanup(stop)
	pgbackrest("stanza-create")
	t.conninfo, t.backup = conninfo, func(full bool) {
		pgbackrest("backup", "--type="+map[bool]string{true: "full", false: "incr"}[full])
	}
	t.restore = func(lsn, _ string) (string, func()) {
		pgbackrest("restore", "--pg1-path="+dir+"/copy", "--type=lsn", "--target="+lsn, "--target-action=promote")
		conninfo, stop := start(dir+"/copy", "5433", "")
		for exec.Command(benchBin+"pg_isready", "-d", conninfo).Run() != nil {
			if _, err := os.Stat(dir + "/copy/postmaster.pid"); err != nil {
				b.Fatal(benchRun(b, exec.Command("tail", dir+"/copy.log")))
			}
			time.Sleep(50 * time.Millisecond)
		}
		return conninfo, func() {
			stop()
			benchRun(b, exec.Command("rm", "-r", dir+"/copy"))
		}
	}
	return t
}
