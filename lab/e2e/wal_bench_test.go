package e2e

import (
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// BenchmarkSegmentSize weighs the time of a bulk load against the write gap of a switchover, for two sizes of WAL
// segments, in clusters of three instances with a repository. Run it with -benchtime 1x.
func BenchmarkSegmentSize(b *testing.B) {
	repository := benchDir(b, "repository")
	for round := range benchRounds {
		for _, size := range [][]int{{4, 16}, {16, 4}}[round%2] {
			name := fmt.Sprint("segments", size, "-", round)
			apply(b, manifest(name, 3, fmt.Sprintf("patroni: {initdb: {wal-segsize: '%d'}}", size),
				"pgctl: {backup: {repository: "+repository+"}}"))
			waitHealthy(b, name, 2)
			mustRun(b, "backup", "create", name) // joins the first one
			w := startWriterAt(b, dsn(b, name))
			waitForWrites(b, w)
			mustRun(b, "switchover", name, "--yes")
			waitForWrites(b, w)
			waitHealthy(b, name, 2)
			gap := w.Report().LongestGap
			checkNoDataLoss(b, w)
			sockets, port := primarySocket(b, name)
			syscall.Sync()
			began := time.Now()
			benchRun(b, exec.Command(benchBin+"pgbench", "-iqs40", "-h", sockets, "-p", port, "-U", "pgctl", "app"))
			fmt.Printf("%d MB segments: load %.1f s, switchover %d ms\n", size, time.Since(began).Seconds(), gap.Milliseconds())
			purgeCluster(b, name)
			waitRemoved(b, name)
		}
	}
}
