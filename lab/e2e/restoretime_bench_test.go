package e2e

import (
	"fmt"
	"syscall"
	"testing"
	"time"
)

// BenchmarkPredictedRestoreTime compares the prediction in the status with the time of pgctl clone, for
// SIZE_MB of data (default 800). No drill has replayed the WAL of a restore that it predicts, and the last kind
// of WAL is new to them. Run it with -benchtime 1x.
func BenchmarkPredictedRestoreTime(b *testing.B) {
	megabytes := megabytesOr(b, 800)
	rows := megabytes * 4500

	apply(b, manifest("bench", 1, "pgctl: {backup: {keep: 1, maxDataLoss: 10s, schedule: "+distantSchedule+
		", repository: "+benchDir(b, "playground/repository")+"}}"))
	sockets, port := primarySocket(b, "bench")
	t := backupTool{conninfo: "user=pgctl dbname=postgres host=" + sockets + " port=" + port}
	write := func(format string, args ...any) {
		t.sql(b, fmt.Sprintf(format, args...))
		written := time.Now()
		t.drainWAL(b)
		eventually(b, "the window has the writes", func() (bool, string) {
			status := readStatus(b, "bench").ClusterStatus
			return latestRestorable(status).After(written), status.Backups
		})
		syscall.Sync()
	}
	drill := func() {
		benchRun(b, testbed.command("backup", "verify", "bench"))
		fmt.Printf("  drills have measured %+v\n", readBackups(b, "bench").Timing)
	}

	write("create table orders with (autovacuum_enabled = off) as select n, sha512(int8send(n)), "+
		"rpad('order ' || n, 112) from (select generate_series(1, %d) n) s", rows)
	timeBackup(b)
	compareRestoreTime(b, "no-drill")
	drill()
	compareRestoreTime(b, "little-wal")

	const smallRecords = "create table %s (n int primary key) with (autovacuum_enabled = off); " +
		"insert into %[1]s select generate_series(1, %d)"
	write(smallRecords, "early", rows/3)
	compareRestoreTime(b, "unmeasured-wal")
	drill()

	timeBackup(b)
	write(smallRecords, "late", rows)
	compareRestoreTime(b, "much-wal")

	timeBackup(b)
	write("update orders set n = -n where n %% 30 = 0")
	compareRestoreTime(b, "page-images")
	b.ReportMetric(0, "ns/op")
}

// compareRestoreTime restores the cluster under a new name, and reports the predicted time divided by the real one.
func compareRestoreTime(b *testing.B, name string) {
	syscall.Sync()
	predicted := readStatus(b, "bench").RestoreTime
	began := time.Now()
	benchRun(b, testbed.command("clone", "bench", name))
	took := time.Since(began).Seconds()

	fmt.Printf("%s: took %.1f s; predicted %.1f s, of which %.1f s for WAL (measured: %t)\n",
		name, took, predicted.Seconds, predicted.WALSeconds(), predicted.Measured)
	b.ReportMetric(predicted.Seconds/took, name+"-ratio")
	purgeCluster(b, name)
	waitRemoved(b, name)
}
