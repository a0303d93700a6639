package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

const (
	pgbenchRound = 50 * time.Second
	pgbenchTurn  = 500 * time.Millisecond
)

var pgbenchCount = regexp.MustCompile(`transactions actually processed: (\d+)`)

// BenchmarkTuning runs pgbench at scale 100 against a cluster with the profile oltp, and against an equal one without,
// which has PostgreSQL's defaults for all parameters that the profile derives. Run it with -benchtime 1x.
func BenchmarkTuning(b *testing.B) {
	const resources = "resources: {limits: {cpu: 2, memory: 8Gi}, requests: {cpu: 1m, memory: 2Gi}}"
	var conninfos [2]string
	for n, extra := range []string{"pgctl: {tuning: {profile: oltp}}", ""} {
		name := fmt.Sprint("pgbench", n)
		apply(b, strings.Replace(manifest(name, 1, resources, extra), "size: 1Gi", "size: 100Gi", 1))
		defer purgeCluster(b, name)
		detail := getJSON[api.ClusterDetail](b, "show", name)
		conninfos[n] = fmt.Sprintf("host=%s/%s/run port=%d user=pgctl dbname=app options='-c synchronous_commit=on'",
			testbed.dir, detail.Instances[0].Host, detail.Cluster.Status.Port)
		for _, args := range [][]string{{"pgbench", "-iqs", "100"}, {"psql", "-c", "checkpoint"}} {
			if out, err := exec.Command(benchBin+args[0], append(args[1:], conninfos[n])...).CombinedOutput(); err != nil {
				b.Fatalf("%s: %v\n%s", args[0], err, out)
			}
		}
	}
	syscall.Sync()
	var ratios []float64
	for range benchRounds {
		tps := pgbenchInTurns(b, conninfos, pgbenchRound)
		load, _ := os.ReadFile("/proc/loadavg")
		fmt.Printf("tuned %.0f tps, defaults %.0f tps, ratio %.2f; load %s\n", tps[0], tps[1], tps[0]/tps[1],
			bytes.Fields(load)[0])
		ratios = append(ratios, tps[0]/tps[1])
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "tps-ratio")
}

// pgbenchInTurns returns the transactions per second of two databases. It suspends their clients in short turns, so
// that changes in the speed of the machine affect both alike.
func pgbenchInTurns(b *testing.B, conninfos [2]string, length time.Duration) (tps [2]float64) {
	var clients [2]*exec.Cmd
	var outputs [2]bytes.Buffer
	for n, conninfo := range conninfos {
		clients[n] = exec.CommandContext(b.Context(), benchBin+"pgbench", "--no-vacuum", "--client", "8", "--jobs", "2",
			"--protocol", "prepared", "--time", fmt.Sprint(length.Seconds()), conninfo)
		clients[n].Stdout, clients[n].Stderr = &outputs[n], &outputs[n]
		if err := clients[n].Start(); err != nil {
			b.Fatal(err)
		}
	}
	began := time.Now()
	for turn := range int(length / pgbenchTurn) {
		_ = clients[1-turn%2].Process.Signal(syscall.SIGSTOP) // a client that has exited is reported below
		_ = clients[turn%2].Process.Signal(syscall.SIGCONT)
		time.Sleep(time.Until(began.Add(time.Duration(turn+1) * pgbenchTurn)))
	}
	for n, client := range clients {
		_ = client.Process.Signal(syscall.SIGCONT)
		err := client.Wait()
		match := pgbenchCount.FindStringSubmatch(outputs[n].String())
		if err != nil || match == nil {
			b.Fatalf("pgbench: %v\n%s", err, &outputs[n])
		}
		count, _ := strconv.ParseFloat(match[1], 64)
		tps[n] = count / (length.Seconds() / 2)
	}
	return tps
}
