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

	"github.com/pgctl/pgctl/node/api"
)

var pgbenchTPS = regexp.MustCompile(`tps = ([0-9.]+)`)

// BenchmarkTuning runs pgbench at scale 100, in turns, against a cluster with the profile oltp and an equal one without.
// That leaves all parameters that the profile derives at PostgreSQL's defaults. Run it with -benchtime 1x.
func BenchmarkTuning(b *testing.B) {
	const seconds = "20"
	run := func(program string, args ...string) string {
		out, err := exec.CommandContext(b.Context(), benchBin+program, args...).CombinedOutput()
		if err != nil {
			b.Fatalf("%s: %v\n%s", program, err, out)
		}
		return string(out)
	}
	var conninfos [2]string
	for n, extra := range []string{"pgctl: {tuning: {profile: oltp}}", ""} {
		name := fmt.Sprint("pgbench", n)
		apply(b, strings.Replace(manifest(name, 1, "resources: {limits: {cpu: 2, memory: 8Gi}, requests: {cpu: 1m, memory: 2Gi}}",
			extra), "size: 1Gi", "size: 100Gi", 1))
		defer purgeCluster(b, name)
		detail := getJSON[api.ClusterDetail](b, "show", name)
		conninfos[n] = fmt.Sprintf("host=%s/%s/run port=%d user=pgctl dbname=app", testbed.dir, detail.Instances[0].Host,
			detail.Cluster.Port)
		run("pgbench", "--initialize", "--scale", "100", "--quiet", conninfos[n])
	}
	var ratios []float64
	for round := range benchRounds {
		var tps [2]float64
		for turn := range conninfos {
			n := (round + turn) % 2
			for _, conninfo := range conninfos { // neither side pays for the other's writes
				run("psql", "--command", "checkpoint", conninfo)
			}
			syscall.Sync()
			out := run("pgbench", "--client", "8", "--jobs", "2", "--time", seconds, "--protocol", "prepared",
				conninfos[n]+" options='-c synchronous_commit=on'")
			tps[n], _ = strconv.ParseFloat(pgbenchTPS.FindStringSubmatch(out)[1], 64)
		}
		load, _ := os.ReadFile("/proc/loadavg")
		fmt.Printf("tuned %.0f tps, defaults %.0f tps, ratio %.2f; load %s\n", tps[0], tps[1], tps[0]/tps[1],
			bytes.Fields(load)[0])
		ratios = append(ratios, tps[0]/tps[1])
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "tps-ratio")
}
