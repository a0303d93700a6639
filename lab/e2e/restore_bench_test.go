package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// restoreTimes are the medians of one pgctl in BenchmarkRestoreInPlace, in seconds.
type restoreTimes struct{ smallDowntime, downtime, fullBackup, increment float64 }

// BenchmarkRestoreInPlace compares the longest time in which a client cannot commit during a restore in place with that
// under an earlier pgctl, for two instances of 100 MB and of 5 GB. It also compares their backups, which now include a
// proof. Run it with -benchtime 1x.
func BenchmarkRestoreInPlace(b *testing.B) {
	var sides []restoreTimes
	for _, binary := range withBaseline(b, "restore") {
		fmt.Println(filepath.Base(binary))
		switchPlayground(b, binary)
		sides = append(sides, measureRestores(b))
	}

	baseline, current := sides[0], sides[1]
	b.ReportMetric(current.downtime/baseline.downtime, "downtime-ratio")
	b.ReportMetric(current.downtime/current.smallDowntime, "5GB/100MB")
	b.ReportMetric(current.fullBackup/baseline.fullBackup, "backup-ratio")
	b.ReportMetric(current.increment/baseline.increment, "increment-ratio")
	b.ReportMetric(0, "ns/op")
}

func measureRestores(b *testing.B) (times restoreTimes) {
	repository := benchDir(b, "playground/repository") // it is removed with the playground
	apply(b, manifest("bench", 2, "pgctl: {backup: {keep: 1, repository: "+repository+", schedule: "+distantSchedule+"}}"))
	sockets, _ := primarySocket(b, "bench") // a baseline has the port elsewhere in its API
	port, err := queryText(b, dsn(b, "bench"), "current_setting('port')")
	if err != nil {
		b.Fatal(err)
	}
	t := backupTool{conninfo: "user=pgctl dbname=postgres host=" + sockets + " port=" + port}

	t.sql(b, "create table small as select n, sha512(int8send(n)), rpad('order ' || n, 112) "+
		"from generate_series(1, 330000) n", "vacuum freeze")
	times.smallDowntime = medianSeconds(b, "downtime of 100 MB", func() time.Duration { return t.timeDowntime(b) })

	for range benchRounds {
		t.load(b)
	}
	t.sql(b, "vacuum freeze analyze", "checkpoint")
	t.drainWAL(b)
	fmt.Println(t.sql(b, "select pg_size_pretty(sum(pg_database_size(oid))) from pg_database"))
	timeBackup(b)
	times.fullBackup = medianSeconds(b, "full backup", func() time.Duration { return timeBackup(b, "--full") })
	times.increment = medianSeconds(b, "incremental backup", func() time.Duration {
		t.changePages(b)
		return timeBackup(b)
	})
	times.downtime = medianSeconds(b, "downtime of 5 GB", func() time.Duration { return t.timeDowntime(b) })
	return times
}

func medianSeconds(b *testing.B, what string, measure func() time.Duration) float64 {
	var seconds []float64
	for range roundsOr(b, benchRounds) {
		seconds = append(seconds, measure().Seconds())
	}
	fmt.Printf("  %s: %.2f s\n", what, seconds)
	slices.Sort(seconds)
	return seconds[len(seconds)/2]
}

func timeBackup(b *testing.B, flags ...string) time.Duration {
	syscall.Sync()
	began := time.Now()
	benchRun(b, testbed.command(append([]string{"backup", "create", "bench"}, flags...)...))
	return time.Since(began)
}

// timeDowntime restores to a moment after the latest backup while a client writes, and returns its longest wait.
func (t backupTool) timeDowntime(b *testing.B) time.Duration {
	w := startWriterAt(b, dsn(b, "bench"))
	timeBackup(b)
	waitForWrites(b, w)
	point := t.sql(b, "select clock_timestamp()")
	w.Stop()

	syscall.Sync()
	w = startWriterAt(b, dsn(b, "bench"))
	waitForWrites(b, w)
	began := time.Now()
	benchRun(b, testbed.command("restore", "bench", "--to-time", point, "--confirm", "bench"))
	fmt.Printf("    the command took %.1f s\n", time.Since(began).Seconds())
	waitForWrites(b, w)
	gap := w.Stop().LongestGap

	kept, _ := filepath.Glob(testbed.dir + "/*/data/instances/bench-?/*.replaced")
	benchRun(b, exec.Command("rm", append([]string{"-r"}, kept...)...))
	return gap
}
