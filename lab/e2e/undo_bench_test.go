package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

// BenchmarkUndo measures thin clones, the restore of one table and pgctl undo in a cluster on XFS that grows from
// 100 MB to ten databases of 500 MB. Run it as root, with -benchtime 1x.
func BenchmarkUndo(b *testing.B) {
	mountXFS(b, "dev-1", 40<<30)
	t := startPgctlSide(b)
	in := func(database string) backupTool { return backupTool{conninfo: t.conninfo + " dbname=" + database} }
	measure := func(what string, do func()) float64 {
		syscall.Sync()
		began := time.Now()
		do()
		fmt.Printf("%s: %.2f s\n", what, time.Since(began).Seconds())
		return time.Since(began).Seconds()
	}
	clone := func(what, name string, then func(backupTool), flags ...string) float64 {
		t.sql(b, "checkpoint")
		defer waitRemoved(b, name)
		defer purgeCluster(b, name)
		return measure(what, func() {
			mustRun(b, append([]string{"clone", "bench", name}, flags...)...)
			sockets, port := primarySocket(b, name)
			then(backupTool{conninfo: "user=pgctl dbname=d0 host=" + sockets + " port=" + port})
		})
	}
	write := func(clone backupTool) { clone.sql(b, "create table written ()") }
	const fill = "select n, sha512(int8send(n)), rpad('order ' || n, 112, ' for standard delivery') from generate_series"
	t.sql(b, "create database d0")
	in("d0").sql(b, "create table small as "+fill+"(1, 47000) n", "create table large as "+fill+"(1, 290000) n")
	small := clone("thin clone of 100 MB", "thin-small", write, "--thin")
	in("d0").sql(b, "insert into large "+fill+"(1, 1950000) n", "vacuum freeze")
	for n := 1; n < 10; n++ {
		t.sql(b, fmt.Sprintf("create database d%d template d0 strategy file_copy", n))
	}
	fmt.Println(t.sql(b, "select pg_size_pretty(sum(pg_database_size(oid))) from pg_database"))
	t.backup(false)
	thin := clone("thin clone", "thin", write, "--thin")
	full := clone("full clone", "full", write)
	b.ReportMetric(thin/full, "thin/full")
	b.ReportMetric(thin/small, "thin/thin-100MB")

	in("d0").sql(b, "drop table small")
	id := getJSON[api.DataChanges](b, "undo", "bench", "--since", "1m").Changes[0].ID
	byHand := clone("clone and pg_dump", "by-hand", func(clone backupTool) {
		benchRun(b, exec.Command("sh", "-c", fmt.Sprintf("%spg_dump -t small '%s' | %[1]spsql -q '%[3]s'", benchBin,
			clone.conninfo, in("d0").conninfo)))
	}, "--before", id)
	b.ReportMetric(measure("undo --table", func() {
		fmt.Print(mustRun(b, "undo", "bench", id, "--database", "d0", "--table", "small"))
	})/byHand, "table/by-hand")

	t.sql(b, "create table churn as select n, '' note from generate_series(1, 1000) n",
		"alter table churn add primary key (n)")
	resume := t.suspendArchiver(b) // keeps the WAL for pg_waldump
	defer resume()
	mustRun(b, "undo", "bench")
	from := t.sql(b, "select pg_current_wal_lsn()")
	t.sql(b, "set synchronous_commit = off", `do $$ declare i int := 0; begin
		while pg_current_wal_insert_lsn() - '`+from+`' < 2^30 loop i := i + 1;
			update churn set note = repeat(md5(i::text), 8) where n between i % 997 and i % 997 + 2; commit;
		end loop; end $$`)
	to := t.sql(b, "select pg_current_wal_insert_lsn() from pg_logical_emit_message(true, '', '')")
	t.sql(b, "select pg_switch_wal()")
	waldump := func(flags string) func() {
		return func() {
			benchRun(b, exec.Command("sh", "-c", strings.Join([]string{
				benchBin + "pg_waldump -p", filepath.Join(t.pgdata, "pg_wal"), "-s", from, "-e", to, flags, ">/dev/null",
			}, " ")))
		}
	}
	waldump("--stats")()
	stats := measure("pg_waldump --stats", waldump("--stats"))
	measure("pg_waldump", waldump("-r Heap -r Transaction"))
	resume()
	t.drainWAL(b)
	list := func() { mustRun(b, "undo", "bench") }
	b.ReportMetric(measure("changes", list)/stats, "changes/stats")
	b.ReportMetric(measure("changes again", list), "repeat-s")
}
