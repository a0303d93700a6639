package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

const (
	benchRounds = 3
	benchRows   = 7_200_000 // per round; all rounds together fill 5 GB, which compress 3:1
	benchBin    = "/usr/lib/postgresql/15/bin/"

	ordersPerMB = 4352

	ordersTable = "orders (id bigint, customer int, placed timestamptz, token bytea, note text)"
	// ordersQuery takes the number of rows.
	ordersQuery = `select n::bigint, hashint4(n) %% 100000, '2026-01-01'::timestamptz + n * interval '1 s',
		sha512(int8send(n)), rpad('order ' || n, 112, ' for standard delivery') from (select generate_series(1, %d) n) s`
)

// megabytesOr returns the size of a benchmark's data, which SIZE_MB overrides.
func megabytesOr(b *testing.B, usual int) int {
	size, err := strconv.Atoi(cmp.Or(os.Getenv("SIZE_MB"), strconv.Itoa(usual)))
	if err != nil {
		b.Fatalf("SIZE_MB: %v", err)
	}
	return size
}

// backupTool is one side of BenchmarkBackup: a PostgreSQL server, and the tool that archives its WAL.
type backupTool struct {
	name, pgdata, conninfo, repository string
	backup                             func(full bool)
	// restore returns the connection string of a promoted copy, and a function that removes it. more has further fields
	// of spec.clone.
	restore func(lsn, more string) (conninfo string, remove func())
}

// BenchmarkBackup compares pgctl with an earlier build and the pgBackRest in PATH, on equal databases. They run one
// after the other, so that each has the page cache to itself. A backup lasts until its WAL is archived, and a restore
// until the copy accepts writes. It prints each round, and reports ratios of medians. Run it with -benchtime 1x.
func BenchmarkBackup(b *testing.B) {
	binaries := withBaseline(b, "backup")
	rows := megabytesOr(b, 5000) / 10 * 10 * ordersPerMB
	fmt.Println(benchRun(b, asPostgres("pgbackrest", "version")))

	current := measurePgctl(b, binaries[1], rows)
	baseline := measureBaseline(b, binaries[0], rows)
	mustRun(b, "dev", "down", "--purge")
	peer := measurePgBackRest(b, rows)

	compare := func(step string, other backupRun, units ...string) {
		for _, unit := range units {
			b.ReportMetric(current.median(step, unit)/other.median(step, unit), step+"-"+unit+"/"+other.name)
		}
	}
	compare("wal", baseline, cpuTime, storedSize)
	compare("wal", peer, elapsed) // it archives in a detached process, which usageSoFar misses
	compare("full", baseline, cpuTime, storedSize)
	compare("full", peer, elapsed, cpuTime, storedSize)
	compare("increment", baseline, readSize, cpuTime)
	compare("increment", peer, elapsed, storedSize)
	compare("restore", peer, elapsed)
	b.ReportMetric(current.most("other-instance", storedSize)/current.median("full", storedSize), "other-instance/full")

	peak := 0.0
	for step := range current.results {
		peak = max(peak, current.most(step, peakMemory))
	}
	b.ReportMetric(peak, peakMemory)
	b.ReportMetric(0, "ns/op")
}

// backupRun collects the measurements of one tool.
type backupRun struct {
	backupTool
	results map[string]map[string][]float64 // by step, unit and round
}

func newBackupRun(t backupTool) backupRun { return backupRun{t, map[string]map[string][]float64{}} }

// repeat measures all rounds of a step, and prints them.
func (r backupRun) repeat(b *testing.B, step string, measure func() cost) {
	values := map[string][]float64{}
	for range roundsOr(b, benchRounds) {
		for unit, value := range measure() {
			values[unit] = append(values[unit], value)
		}
	}
	r.results[step] = values

	fmt.Printf("%s %s, %s:\n", time.Now().Format(time.TimeOnly), r.name, step)
	for _, unit := range slices.Sorted(maps.Keys(values)) {
		if r.most(step, unit) > 0 {
			fmt.Printf("  %-15s %8.2f of %.2f\n", unit, r.median(step, unit), values[unit])
		}
	}
}

func (r backupRun) median(step, unit string) float64 {
	values := slices.Sorted(slices.Values(r.results[step][unit]))
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

func (r backupRun) most(step, unit string) float64 { return slices.Max(r.results[step][unit]) }

func (r backupRun) repeatArchiving(b *testing.B, rows int) {
	r.repeat(b, "wal", func() cost { return r.measureArchiving(b, rows/10) })
}

func (r backupRun) repeatBackups(b *testing.B, rows int) {
	r.copyOrders(b, rows)
	r.repeat(b, "full", func() cost { return r.measureBackup(b, true) })
	r.repeat(b, "increment", func() cost { return r.measureIncrement(b) })
}

func (r backupRun) repeatRestores(b *testing.B, rows int) {
	r.repeat(b, "restore", func() cost { return r.measureRestore(b, "", rows) })
}

func measureBaseline(b *testing.B, binary string, rows int) backupRun {
	switchPlayground(b, binary)
	mustRun(b, "system", "setting", "set", "scrub.interval", "off")
	r := newBackupRun(startPgctlSide(b))
	r.repeatArchiving(b, rows)
	r.repeatBackups(b, rows)
	return r
}

func measurePgBackRest(b *testing.B, rows int) backupRun {
	r := newBackupRun(startPgBackRestSide(b))
	r.repeatArchiving(b, rows)
	r.repeatBackups(b, rows)
	r.repeatRestores(b, rows)
	return r
}

// measurePgctl also takes backups from two instances in turn. The standby gets its rows by replay, so that its bytes
// differ from the primary's. It is backed up unless it is delayed.
func measurePgctl(b *testing.B, binary string, rows int) backupRun {
	switchPlayground(b, binary)
	mustRun(b, "system", "setting", "set", "scrub.interval", "off")
	mustRun(b, "system", "setting", "set", "read_back.interval", "off")
	r := newBackupRun(startPgctlSide(b))
	r.repeatArchiving(b, rows)

	pair := strings.Replace(mustRun(b, "manifest", "export"), "numberOfInstances: 1", "numberOfInstances: 2", 1)
	delayed := strings.Replace(pair, "    backup:\n", "    instances: {bench-1: {replayDelay: 1s}}\n    backup:\n", 1)
	apply(b, pair)
	waitHealthy(b, "bench", 1)
	apply(b, delayed)
	r.repeatBackups(b, rows)
	r.repeatRestores(b, rows)

	manifests := []string{pair, delayed}
	r.repeat(b, "other-instance", func() cost {
		apply(b, manifests[0])
		slices.Reverse(manifests)
		return r.measureOtherInstance(b)
	})
	fmt.Print(mustRun(b, "backup", "list", "bench"))
	return r
}

// changePages updates a row in 1% of the pages, at random.
func (t backupTool) changePages(b *testing.B) {
	t.sql(b, `update orders set customer = 0 where ctid = any (array(select format('(%s,%s)',
		(random() * pages)::int, (1 + random() * 20)::int)::tid
		from div(pg_relation_size('orders'), 8192) pages, generate_series(1, pages / 100)))`, "checkpoint")
	syscall.Sync()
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

func (t backupTool) load(b *testing.B) { t.insertOrders(b, benchRows) }

func (t backupTool) insertOrders(b *testing.B, rows int) {
	t.sql(b, "create table if not exists "+ordersTable, "insert into orders "+fmt.Sprintf(ordersQuery, rows),
		"select pg_switch_wal()", "checkpoint")
}

// copyOrders creates the table with frozen rows, which is several times faster than inserting and vacuuming them. Each
// tenth has the same values, but no two pages are equal.
func (t backupTool) copyOrders(b *testing.B, rows int) {
	dir := benchDir(b, "rows")
	defer os.RemoveAll(dir)
	t.sql(b, "copy ("+fmt.Sprintf(ordersQuery, rows/10)+") to '"+dir+"/tenth' (format binary)",
		"create table "+ordersTable+strings.Repeat("; copy orders from '"+dir+"/tenth' (format binary, freeze)", 10),
		"checkpoint")
	fmt.Printf("%s has %s\n", t.name, t.sql(b, "select pg_size_pretty(pg_table_size('orders'))"))
}

// measureArchiving inserts rows, each with a WAL record, while the archiver is suspended, and then lets it catch up.
func (t backupTool) measureArchiving(b *testing.B, rows int) cost {
	resume := t.suspendArchiver(b)
	defer resume()
	t.insertOrders(b, rows)
	defer t.sql(b, "drop table orders")

	return t.measureStoring(b, func() {
		resume()
		t.awaitArchived(b)
	})
}

// settle waits until the WAL so far is archived and replayed.
func (t backupTool) settle(b *testing.B) {
	lsn := t.sql(b, "select pg_current_wal_flush_lsn()")
	t.drainWAL(b)
	eventually(b, "the standbys have caught up", func() (bool, string) {
		behind := t.sql(b, "select application_name from pg_stat_replication where replay_lsn < '"+lsn+"'")
		return behind == "", behind
	})
}

func (t backupTool) measureBackup(b *testing.B, full bool) cost {
	t.settle(b)
	return t.measureStoring(b, func() { t.backup(full) })
}

func (t backupTool) measureIncrement(b *testing.B) cost {
	t.changePages(b)
	return t.measureBackup(b, false)
}

// measureOtherInstance is measureIncrement for a backup that must not come from the instance of its parent.
func (t backupTool) measureOtherInstance(b *testing.B) cost {
	t.changePages(b)
	t.settle(b)
	eventually(b, "the standby has reported that it is current", func() (bool, string) {
		l := readDetail(b, "bench").Instances[1].Live
		return l != nil && l.Open && l.Streaming && l.LagBytes != nil && *l.LagBytes < megabyte, fmt.Sprintf("%+v", l)
	})
	c := t.measureStoring(b, func() { t.backup(false) })

	all := getJSON[api.Backups](b, "backup", "list", "bench").Backups
	if last := all[len(all)-2:]; last[0].Instance == last[1].Instance {
		b.Errorf("two backups in a row are from %s", last[0].Instance)
	}

	file := "/" + t.sql(b, "select pg_relation_filepath('orders')")
	if exec.Command("cmp", "-n", "8192", t.pgdata+file, dataDirOf(b, "bench", "bench-1")+file).Run() == nil {
		b.Error("the instances have equal pages, so a comparison of bytes would store as little")
	}
	return c
}

// measureStoring is measureCost with the growth of the repository.
func (t backupTool) measureStoring(b *testing.B, work func()) cost {
	size := func() (bytes float64) {
		out, _ := exec.Command("du", "-sb", t.repository).Output() // a temporary file may vanish
		if _, err := fmt.Sscan(string(out), &bytes); err != nil {
			b.Fatalf("the size of %s: %v", t.repository, err)
		}
		return bytes
	}

	before := size()
	c := measureCost(b, work)
	c[storedSize] = (size() - before) / megabyte
	return c
}

// measureRestore restores the present state, which must have the given number of rows.
func (t backupTool) measureRestore(b *testing.B, more string, rows int) cost {
	lsn := t.sql(b, "select pg_current_wal_insert_lsn() from pg_logical_emit_message(false, 'bench', '')")
	t.drainWAL(b)

	var restored backupTool
	var remove func()
	c := measureCost(b, func() { restored.conninfo, remove = t.restore(lsn, more) })
	defer remove()

	if found := restored.sql(b, "create table written ()", "select count(*) from orders"); found != strconv.Itoa(rows) {
		b.Fatalf("%s restored %s of %d rows", t.name, found, rows)
	}
	return c
}

func benchDir(b *testing.B, name string) string {
	dir := filepath.Join(filepath.Dir(testbed.dir), name)
	benchRun(b, exec.Command("mkdir", "-m", "777", dir))
	return dir
}

// locateFirstInstance returns its data directory, and a superuser's connection string.
func locateFirstInstance(b *testing.B, cluster string) (pgdata, conninfo string) {
	i := getJSON[api.ClusterDetail](b, "show", cluster).Instances[0]
	pgdata = filepath.Join(testbed.dir, i.Host, "data/instances", i.Name, string(i.Incarnation), "pgdata")
	port := benchRun(b, exec.Command("sed", "-n", "4p", pgdata+"/postmaster.pid")) // a baseline has another API
	return pgdata, fmt.Sprintf("host=%s/%s/run port=%s user=pgctl dbname=postgres", testbed.dir, i.Host, port)
}

func startPgctlSide(b *testing.B) backupTool {
	return startPgctlSideOn(b, benchDir(b, "playground/repository"))
}

// startPgctlSideOn takes the value of spec.pgctl.backup.repository, which further fields may follow.
func startPgctlSideOn(b *testing.B, repository string) backupTool {
	create := func(name string, extra ...string) (pgdata, conninfo string) {
		text := strings.Replace(manifest(name, 1, extra...), `"15"`, `"15", parameters: {autovacuum: "off"}`, 1)
		if out, err := runCLI(text, "apply", "-f", "-"); err != nil {
			b.Fatalf("apply: %v\n%s", err, out)
		} else if testing.Verbose() {
			fmt.Print(out)
		}
		return locateFirstInstance(b, name)
	}
	t := backupTool{name: filepath.Base(testbed.binary), repository: repository}
	copies := 0
	t.pgdata, t.conninfo = create("bench", "patroni: {initdb: {wal-segsize: '16', data-checksums: 'true'}}",
		"pgctl: {backup: {repository: "+t.repository+", keep: 100, schedule: "+distantSchedule+"}}")
	t.backup = func(full bool) {
		benchRun(b, testbed.command("backup", "create", "bench", "--full="+strconv.FormatBool(full)))
	}
	t.backup(false) // joins the first one
	t.restore = func(lsn, more string) (string, func()) {
		copies++
		name := fmt.Sprint("bench-copy", copies)
		pgdata, conninfo := create(name, "clone: {cluster: bench, lsn: "+lsn+", "+more+"}")
		return conninfo, func() {
			mustRun(b, "delete", name, "--confirm", name, "--keep", "1s", "--wait=false") // as a baseline knows it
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
	t := backupTool{name: "pgBackRest", pgdata: dir + "/data", repository: dir + "/repository"}
	// Level 1 is what pgctl uses, and faster than the default.
	conf := strings.ReplaceAll("[global]\nrepo1-path=DIR/repository\nlock-path=DIR\nspool-path=DIR\nlog-level-file=off\n"+
		"compress-type=zst\ncompress-level=1\nprocess-max=2\narchive-async=y\nstart-fast=y\nrepo1-retention-full=100\n"+
		"repo1-bundle=y\nrepo1-block=y\n"+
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
