package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

// BenchmarkSlotFailover compares the gap in writes when the primary's host is killed under pgbench, without and with a
// logical slot. On PostgreSQL 15, the new primary must skip WAL for that slot.
func BenchmarkSlotFailover(b *testing.B) {
	var medians []float64
	for _, name := range []string{"plain", "slotted"} {
		apply(b, withParameters(strings.Replace(manifest(name, 3), "app: []", "app: [replication]", 1), "wal_level: logical"))
		target := dsn(b, name)
		stop := func() {}
		benchRun(b, exec.Command(benchBin+"pgbench", "-iqs5", target))
		if name == "slotted" {
			benchRun(b, exec.Command(benchBin+"pg_recvlogical", "--dbname", target, "--slot=feed", "--create-slot"))
			stop = startReceiver(b, benchBin, target, "feed").stop
		}
		var gaps []time.Duration
		for range roundsOr(b, 5) {
			gaps = append(gaps, failoverGap(b, name, name == "slotted"))
		}
		slices.Sort(gaps)
		medians = append(medians, float64(gaps[len(gaps)/2].Milliseconds()))
		b.ReportMetric(medians[len(medians)-1], name+"-ms")
		stop()
		purgeCluster(b, name)
		waitRemoved(b, name)
	}
	b.ReportMetric(medians[1]/medians[0], "ratio")
}

// failoverGap kills the primary's host, which is not the Raft leader, and starts it again.
func failoverGap(b *testing.B, name string, hasSlot bool) time.Duration {
	waitForHosts(b)
	eventually(b, "both standbys can take over", func() (bool, string) {
		s := getJSON[api.StatusResponse](b, "status", name)
		return s.Operations == nil && (!hasSlot || (len(s.Slots) == 1 && len(s.Slots[0].ProtectedOn) == 2)), toJSON(s)
	})
	eventually(b, "the consumer has been seen since the last failover", func() (bool, string) {
		slots := getJSON[api.ClusterDetail](b, "show", name).Cluster.Status.Data.LogicalSlots
		return len(slots) == 0 || slots[0].Unchecked == 0, toJSON(slots)
	})
	waitHealthy(b, name, 2)
	_, host := primaryOf(b, name)
	if host == harness.RaftLeader(getJSON[api.Servers](b, "system", "raft", "list").Servers) {
		mustRun(b, "switchover", name, "--yes")
		return failoverGap(b, name, hasSlot)
	}
	syscall.Sync()
	startCommand(b, exec.Command(benchBin+"pgbench", "-nc4", "-R300", "-T60", dsn(b, name))) // ends with the primary
	w := startWriterAt(b, dsn(b, name))
	time.Sleep(2 * time.Second)
	mustRun(b, "dev", "kill", host)
	waitForWrites(b, w)
	gap := w.Report().LongestGap
	checkNoDataLoss(b, w)
	history := getJSON[api.ClusterDetail](b, "show", name).Leadership.History
	fmt.Printf("%s: gap %d ms, %+v\n", name, gap.Milliseconds(), history[len(history)-1].Durations)
	mustRun(b, "dev", "start", host)
	return gap
}
