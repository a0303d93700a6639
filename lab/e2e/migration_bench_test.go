package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// startPgbench runs 200 transactions a second: pgbench's own, or an empty query with the flag --file=-. stop returns
// how many clients have failed.
func startPgbench(b testing.TB, dsn string, flags ...string) (stop func() int) {
	var out bytes.Buffer
	c := exec.Command(debianBin+"pgbench", append(flags, "--no-vacuum", "--client=4", "--rate=200",
		"--latency-limit=1000", "--time=3600", dsn)...)
	c.Stdin = strings.NewReader("select")
	c.Stdout = &out
	c.Stderr = &out
	if c.Start() != nil {
		b.Fatal("failed to start pgbench")
	}
	b.Cleanup(func() { _ = c.Process.Kill() }) // it has usually exited
	return func() int {
		_ = c.Process.Signal(syscall.SIGALRM) // as at the end of --time
		if err := c.Wait(); err != nil {
			fmt.Print(lastLines(out.String(), 20))
			return max(strings.Count(out.String(), " aborted in "), 1)
		}
		return 0
	}
}

func loadPgbench(b *testing.B, dsn string) {
	benchRun(b, exec.Command(binOf(b, 18)+"/pgbench", "--initialize", "--init-steps=dtGvp", "--scale=68", dsn))
}

// BenchmarkOnlineUpgrade compares the pause of an online upgrade from 16 to 18 with that of pg_upgrade on the same
// cluster of three instances and 1 GB, as clients of its pooler see them. Run it with -benchtime 1x.
func BenchmarkOnlineUpgrade(b *testing.B) {
	installForUpgrade(b, binOf(b, 18))
	for _, tables := range []int{0, 5000} {
		b.Run(fmt.Sprint("tables=", tables), func(b *testing.B) { measureOnlineUpgrade(b, tables) })
	}
}

func measureOnlineUpgrade(b *testing.B, tables int) {
	name := fmt.Sprint("measured", tables)
	text := manifest(name, 3, "enableConnectionPooler: true", "pgctl: {upgrade: {method: logical}}")
	apply(b, atVersion(text, 16))
	defer purgeCluster(b, name)
	loadPgbench(b, pooledDSN(b, name, "libpq"))
	execAt(b, dsn(b, name), fmt.Sprintf(`do $$ begin for n in 1..%d loop
		execute format('create table t%%s (id serial primary key, v int); insert into t%%1$s default values', n);
		if n %% 100 = 0 then commit; end if; end loop; end $$`, tables))
	startWriterAt(b, dsn(b, name)).Stop() // creates its table
	measure := func(what string, do func()) time.Duration {
		syscall.Sync()
		stop := startPgbench(b, pooledDSN(b, name, "libpq"))
		w := startWriterAt(b, pooledDSN(b, name, "pgx"))
		time.Sleep(5 * time.Second)
		do()
		waitForWrites(b, w)
		report := w.Report()
		aborted := stop()
		checkNoDataLoss(b, w)
		fmt.Printf("%s: pause %.2f s, %d failed transactions\n", what, report.LongestGap.Seconds(), report.Unknown+aborted)
		return report.LongestGap
	}
	applyAndWait := func(text string) {
		c := testbed.command("apply", "-f", "-", "--yes", "--timeout=15m")
		c.Stdin = strings.NewReader(atVersion(text, 18))
		benchRun(b, c)
	}
	prepareCutover(b, text)
	var online time.Duration
	rounds := roundsOr(b, benchRounds)
	for range rounds {
		awaitReady(b, name, "upgrade", "cutover")
		online += measure("cutover", func() { mustRun(b, "upgrade", "cutover", name, "--yes") })
		awaitReady(b, name, "upgrade", "rollback")
		measure("rollback", func() { mustRun(b, "upgrade", "rollback", name, "--confirm", name) })
	}
	apply(b, atVersion(text, 16))
	awaitMigration(b, name, "the follower is gone", func(m *model.Migration) bool { return m == nil })
	waitHealthy(b, name, 2)
	inPlace := measure("pg_upgrade", func() { applyAndWait(strings.Replace(text, "logical", "pg_upgrade", 1)) })
	b.ReportMetric(online.Seconds()/float64(rounds)/inPlace.Seconds(), "pause-ratio")
}

// BenchmarkLogicalImport compares an import of 1 GB under pgbench with pg_dump -j2 and pg_restore -j2 into a cluster
// of the same kind. Both times include the creation of the cluster. Run it with -benchtime 1x.
func BenchmarkLogicalImport(b *testing.B) {
	const instances = 3
	bin := binOf(b, 18)
	installVersions(b, bin)
	old := startLogicalSource(b)
	loadPgbench(b, appAt(old.address()))
	defer startPgbench(b, appAt(old.address()))()
	timed := func(do func()) float64 {
		syscall.Sync()
		began := time.Now()
		do()
		return time.Since(began).Seconds()
	}
	var imported, restored float64
	for round := range roundsOr(b, benchRounds) {
		name := fmt.Sprint("dumped", round)
		dir := benchDir(b, "dump")
		creation := timed(func() { apply(b, atVersion(manifest(name, instances), 18)) })
		sockets, port := primarySocket(b, name)
		dump := timed(func() {
			benchRun(b, exec.Command(bin+"/pg_dump", "-j2", "-Fd", "-f", dir+"/app", appAt(old.address())))
			benchRun(b, exec.Command(bin+"/pg_restore", "-j2", "-h", sockets, "-p", port, "-U", "pgctl",
				"-d", "app", dir+"/app"))
		})
		_ = os.RemoveAll(dir) // or with the playground
		purgeCluster(b, name)
		waitRemoved(b, name)
		name = fmt.Sprint("imported", round)
		logical := timed(func() {
			mustImportLogically(b, name, "postgres://admin@"+old.address(), "--database=app", "--instances",
				strconv.Itoa(instances))
		})
		mustRun(b, "migration", "abort", name, "--confirm", name)
		waitRemoved(b, name)
		fmt.Printf("import %.1f s; creation %.1f s, dump and restore %.1f s\n", logical, creation, dump)
		imported = imported + logical
		restored = restored + creation + dump
	}
	b.ReportMetric(imported/restored, "ratio")
}
