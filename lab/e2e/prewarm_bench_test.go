package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/model"
)

// BenchmarkPrewarm compares an earlier pgctl with the current one, each in a playground of its own: the reads from disk
// after a failover to a rebooted standby, and then pgbench. It takes ROUNDS (3), SCALE (20) and PGBENCH_SECONDS (40).
func BenchmarkPrewarm(b *testing.B) {
	rounds := positiveFromEnv(b, "ROUNDS", benchRounds)
	scale := positiveFromEnv(b, "SCALE", 20)
	length := time.Duration(positiveFromEnv(b, "PGBENCH_SECONDS", 40)) * time.Second
	sides := startSideBySide(b, withBaseline(b, "prewarm")[0])

	var conninfos [2]string
	for n, side := range sides {
		testbed = side
		apply(b, strings.Replace(manifest("bench", 3), "size: 1Gi", "size: 20Gi", 1))
		conninfos[n] = dsn(b, "bench")
		benchRun(b, exec.Command(benchBin+"pgbench", "-iqs", strconv.Itoa(scale), conninfos[n]))
		benchRun(b, exec.Command(benchBin+"pgbench", "-nSt", "20000", conninfos[n]))
	}

	ratios := map[string][]float64{}
	note := func(unit string, values [2]float64) {
		fmt.Printf("%s: baseline %.0f, current %.0f, ratio %.4f\n", unit, values[0], values[1], values[1]/values[0])
		ratios[unit] = append(ratios[unit], values[1]/values[0])
	}

	for range rounds {
		var kilobytes [2]float64
		for n, side := range sides {
			testbed = side
			kilobytes[n] = float64(readsAfterFailover(b, scale, n == 1) >> 10)
		}
		note("read-kB", kilobytes)
	}

	// Background work slows both sides alike, so only the CPU time shows whose it is.
	syscall.Sync()
	for range rounds {
		var cpu, wal [2]float64
		for n, side := range sides {
			cpu[n], wal[n] = side.cpuSeconds(), walPosition(b, conninfos[n])
		}
		tps := pgbenchInTurns(b, conninfos, length)
		for n, side := range sides {
			transactions := tps[n] * length.Seconds() / 2
			cpu[n] = (side.cpuSeconds() - cpu[n]) * 1e6 / transactions
			wal[n] = (walPosition(b, conninfos[n]) - wal[n]) / transactions
		}
		note("tps", tps)
		note("CPU-µs/transaction", cpu)
		note("WAL-bytes/transaction", wal)
	}

	for unit, all := range ratios {
		b.ReportMetric(slices.Sorted(slices.Values(all))[len(all)/2], unit+"-ratio")
	}
	b.ReportMetric(0, "ns/op")
}

func positiveFromEnv(b testing.TB, name string, byDefault int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(byDefault)))
	if err != nil || n < 1 {
		b.Fatal(name + " must be a positive integer")
	}
	return n
}

// startSideBySide returns a new playground of baseline, and testbed.
func startSideBySide(b *testing.B, baseline string) [2]*playground {
	sides := [2]*playground{newPlayground(baseline, testbed.dir+"0"), testbed}
	b.Cleanup(func() {
		testbed = sides[1]
		if _, err := sides[0].remove(); err != nil {
			b.Error(err)
		}
	})

	testbed = sides[0]
	b.Setenv(networkEnv, "127.200.0")
	if err := startPlayground(); err != nil {
		b.Fatal(err)
	}
	return sides
}

// readsAfterFailover returns readsOfLookups for a new primary that was rebooted as a standby.
func readsAfterFailover(b *testing.B, scale int, prewarms bool) uint64 {
	standbys := currentStandbys(b, "bench")
	for _, standby := range standbys {
		coolDown(b, "bench", standby)
	}
	if prewarms {
		for _, standby := range standbys {
			waitForWarmth(b, "bench", standby, model.WarmthComplete, int64(scale)*14<<20)
		}
	}

	conninfo := dsn(b, "bench")
	host := losePrimaryHost(b, "bench")
	read := readsOfLookups(b, conninfo, scale*100_000)

	mustRun(b, "dev", "start", host)
	waitHealthy(b, "bench", 2)
	return read
}

// cpuSeconds returns the CPU time of the daemons and of PostgreSQL, including their children that have exited.
func (p *playground) cpuSeconds() (total float64) {
	const ticksPerSecond = 100

	all, _ := procfs.AllProcs()
	for _, process := range all {
		args, _ := process.CmdLine() // it may have exited
		dir, _ := process.Cwd()
		if stat, err := process.Stat(); err == nil && strings.Contains(fmt.Sprint(dir, args), p.dir+"/") {
			total += stat.CPUTime() + float64(stat.CUTime+stat.CSTime)/ticksPerSecond
		}
	}
	return total
}

func walPosition(b *testing.B, conninfo string) float64 {
	text, err := queryText(b, conninfo, "pg_current_wal_lsn() - '0/0'")
	if err != nil {
		b.Fatal(err)
	}
	position, _ := strconv.ParseFloat(text, 64)
	return position
}
