package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"
)

// baselineEnv is the absolute path of the pgctl to compare with.
const baselineEnv = "PGCTL_E2E_BASELINE"

// BenchmarkCreation compares the time of pgctl apply for three instances with that of an earlier pgctl. The two
// take turns, and each creation has a new playground to itself. It reports the medians of ROUNDS, by default 7.
func BenchmarkCreation(b *testing.B) {
	binaries := withBaseline(b, "create")
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "7"))
	if err != nil || rounds < 1 {
		b.Fatal("ROUNDS must be a positive integer")
	}
	var seconds [2][]float64
	for b.Loop() {
		for round := range rounds {
			for _, side := range []int{round % 2, 1 - round%2} {
				seconds[side] = append(seconds[side], timeCreation(b, binaries[side]).Seconds())
			}
		}
	}
	b.Logf("baseline %.2f s\ncurrent  %.2f s", seconds[0], seconds[1])
	var medians [2]float64
	for side, all := range seconds {
		medians[side] = slices.Sorted(slices.Values(all))[len(all)/2]
	}
	b.ReportMetric(medians[0], "baseline-s")
	b.ReportMetric(medians[1], "current-s")
	b.ReportMetric(medians[1]/medians[0], "ratio")
	b.ReportMetric(0, "ns/op")
}

// withBaseline returns the earlier pgctl and the current one. name is that of the benchmark in make bench.
func withBaseline(b *testing.B, name string) []string {
	if os.Getenv(baselineEnv) == "" {
		b.Skip("needs " + baselineEnv + "; run make bench NAME=" + name)
	}
	baseline := filepath.Join(os.Getenv(dirEnv), "baseline") // where postgres can run it
	benchRun(b, exec.Command("install", os.Getenv(baselineEnv), baseline))
	return []string{baseline, testbed.binary}
}

// switchPlayground replaces testbed with a playground of binary.
func switchPlayground(b *testing.B, binary string) {
	if _, err := testbed.remove(); err != nil {
		b.Fatal(err)
	}
	testbed = newPlayground(binary, testbed.dir)
	mustRun(b, "dev", "up", "--hosts", "3", "--no-backups")
	eventually(b, "all hosts are alive", func() (bool, string) {
		err := allAlive()
		return err == nil, fmt.Sprint(err)
	})
	time.Sleep(3 * time.Second) // a daemon that has just started holds new jobs back
}

func timeCreation(b *testing.B, binary string) time.Duration {
	switchPlayground(b, binary)
	start := time.Now()
	apply(b, manifest("timed", 3))
	took := time.Since(start)
	commit(b, dsn(b, "timed"), "create table first ()") // so that a wait that ends too early does not count
	return took
}
