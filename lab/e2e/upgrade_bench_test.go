package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// BenchmarkMajorUpgrade compares the write pause of an upgrade from 16 to 18, as a client of a three-instance cluster
// with 1 GB sees it, with a bare stop, pg_upgrade --link and start of a copy of the same data. Each round ends with a
// rollback. Run it with -benchtime 1x.
func BenchmarkMajorUpgrade(b *testing.B) {
	const name = "measured"
	installForUpgrade(b, binOf(b, 18))
	text := manifest(name, 3)
	apply(b, atVersion(text, 16))
	sockets, port := primarySocket(b, name)
	benchRun(b, exec.Command(binOf(b, 16)+"/pgbench", "--initialize", "--init-steps=dtGvp", "--scale=68",
		"-h", sockets, "-p", port, "-U", "pgctl", "app"))
	waitHealthy(b, name, 2)
	var ratios, redundancy []float64
	for round := range benchRounds {
		bare := timeBareUpgrade(b, name)
		syscall.Sync()
		w := startWriterAt(b, dsn(b, name))
		waitForWrites(b, w)
		raiseVersion(b, text, 18)
		u := awaitUpgrade(b, name, model.UpgradeAnalyzing, model.UpgradeFinishing, model.UpgradeCompleted)
		eventually(b, "both standbys are synchronous", func() (bool, string) {
			l := getJSON[api.ClusterDetail](b, "show", name).Leadership
			return len(l.Rule.Standbys) == 2, fmt.Sprint(l.Rule)
		})
		redundant := time.Since(u.Stopped)
		pause := w.Report().LongestGap
		checkNoDataLoss(b, w)
		awaitUpgrade(b, name, model.UpgradeCompleted)
		load, _ := os.ReadFile("/proc/loadavg")
		fmt.Printf("%s: pause %.2f s, bare %.2f s, ratio %.2f; rehearsed %.2f s; redundant after %.1f s; load %s\n",
			model.FormatBytes(u.Report.Size), pause.Seconds(), bare.Seconds(), pause.Seconds()/bare.Seconds(),
			u.Report.Seconds, redundant.Seconds(), bytes.Fields(load)[0])
		if testing.Verbose() {
			fmt.Print(mustRun(b, "events", name))
		}
		ratios = append(ratios, pause.Seconds()/bare.Seconds())
		redundancy = append(redundancy, redundant.Seconds())
		if round < benchRounds-1 {
			mustRun(b, "upgrade", "rollback", name, "--confirm", name)
			mustRun(b, "upgrade", "discard", name, "--confirm", name, "--wait=false")
			apply(b, atVersion(text, 16))
			waitHealthy(b, name, 2)
		}
	}
	b.ReportMetric(slices.Sorted(slices.Values(ratios))[benchRounds/2], "pause-ratio")
	b.ReportMetric(slices.Sorted(slices.Values(redundancy))[benchRounds/2], "redundant-s")
}

// BenchmarkFirstStandby compares with an earlier pgctl for how long commits are on one disk after an upgrade of three
// instances. SIZE_MB is the size of their table, 5120 by default. Run it with -benchtime 1x.
func BenchmarkFirstStandby(b *testing.B) {
	megabytes := megabytesOr(b, 5120)

	var seconds []float64
	for _, binary := range withBaseline(b, "standby") {
		switchPlayground(b, binary)
		installForUpgrade(b, binOf(b, 18))
		pause, alone := timeFirstStandby(b, megabytes)
		fmt.Printf("%s: writes paused for %.1f s, and had no synchronous standby for %.1f s more\n",
			filepath.Base(binary), pause.Seconds(), alone.Seconds())
		seconds = append(seconds, alone.Seconds())
	}
	b.ReportMetric(seconds[1]/seconds[0], "ratio")
	b.ReportMetric(0, "ns/op")
}

func timeFirstStandby(b *testing.B, megabytes int) (pause, alone time.Duration) {
	const name = "measured"
	text := manifest(name, 3)
	apply(b, atVersion(text, 16))
	target := dsn(b, name)
	await := func(sql string) {
		err := harness.Poll(b.Context(), 20*time.Minute, sql, func(context.Context) error {
			if got, err := queryText(b, target, sql); got != "true" {
				return fmt.Errorf("%q, %v", got, err)
			}
			return nil
		})
		if err != nil {
			b.Fatal(err)
		}
	}

	// One row for each page loads with little WAL, and a copy costs the same for any page.
	execAt(b, target, "create table filler (n int, body text) with (fillfactor = 10, autovacuum_enabled = off)",
		fmt.Sprintf("insert into filler select n, repeat('x', 400) from generate_series(1, %d) n", megabytes*128),
		"vacuum (freeze, analyze) filler")
	syscall.Sync()
	w := startWriterAt(b, target)
	raiseVersion(b, text, 18)

	await("current_setting('server_version') like '18%'")
	opened := time.Now()
	await("current_setting('synchronous_standby_names') <> ''")
	execAt(b, target, "create table acknowledged ()")
	alone = time.Since(opened)

	waitForWrites(b, w)
	pause = w.Report().LongestGap
	checkNoDataLoss(b, w)
	if testing.Verbose() {
		fmt.Print(mustRun(b, "events", name))
	}
	return pause, alone
}

func primarySocket(b *testing.B, cluster string) (dir, port string) {
	_, host := primaryOf(b, cluster)
	detail := getJSON[api.ClusterDetail](b, "show", cluster)
	return testbed.dir + "/" + host + "/run", strconv.Itoa(detail.Cluster.Status.Port)
}

// timeBareUpgrade copies the primary of a cluster and starts the copy. It returns how long an administrator's upgrade
// keeps that from writing, with initdb and a checkpoint done in advance.
func timeBareUpgrade(b *testing.B, cluster string) time.Duration {
	from := binOf(b, 16)
	to := binOf(b, 18)
	dir := benchDir(b, "bare")
	defer os.RemoveAll(dir)
	run := func(args ...string) {
		cmd := asPostgres(args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	sockets, port := primarySocket(b, cluster)
	benchRun(b, exec.Command(from+"/pg_basebackup", "-h", sockets, "-p", port, "-U", "pgctl",
		"-D", dir+"/old", "--checkpoint=fast"))
	benchRun(b, exec.Command("sh", "-c", `cd "$0" && : >postgresql.conf && echo local all all trust >pg_hba.conf && `+
		`{ [ "$(id -u)" != 0 ] || chown -R postgres: .; }`, dir+"/old"))
	options := "-c listen_addresses= -k " + dir
	run(from+"/pg_ctl", "start", "-D", "old", "-l", "old.log", "-o", options)
	run(to+"/initdb", "-D", "new", "-U", "postgres", "--wal-segsize=4", "--locale=C", "--encoding=UTF8")
	run(from+"/psql", "-h", dir, "-U", "pgctl", "app", "-c", "create table written ()", "-c", "checkpoint")
	syscall.Sync()
	began := time.Now()
	run(from+"/pg_ctl", "stop", "-D", "old")
	run(to+"/pg_upgrade", "--link", "-b", from, "-B", to, "-d", "old", "-D", "new", "-U", "postgres",
		"--jobs", strconv.Itoa(min(runtime.NumCPU(), 8))) // as many as pgctl uses
	run(to+"/pg_ctl", "start", "-D", "new", "-l", "new.log", "-o", options)
	run(to+"/psql", "-h", dir, "-U", "pgctl", "app", "-c", "insert into written default values")
	took := time.Since(began)
	run(to+"/pg_ctl", "stop", "-D", "new")
	return took
}
