package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
)

// BenchmarkCopies measures what pgBackRest has no part in, with 5 GB.
func BenchmarkCopies(b *testing.B) {
	t := startPgctlSide(b)
	for range benchRounds {
		t.load(b)
	}
	t.sql(b, "vacuum freeze", "checkpoint")
	t.drainWAL(b)
	if os.Getenv(prebuiltEnv) == "" { // a baseline has no second repository
		b.Run("s3", t.measureS3Latency)
	}
	b.Run("reinit", t.measureReinit)
}

// measureS3Latency prints the times of a full backup and its restore with S3, with and without a delay in each request.
func (t backupTool) measureS3Latency(b *testing.B) {
	defer apply(b, mustRun(b, "manifest", "export"))
	s3 := startFaultyS3(b)
	mustRun(b, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	apply(b, strings.Replace(mustRun(b, "manifest", "export"), "    backup:\n", fmt.Sprintf(
		"    backup:\n      second: {repository: 's3://%s/pg', endpoint: '%s', region: us-east-1, credentialsSecret: s3}\n",
		s3test.Bucket, s3.url), 1))
	mustRun(b, "backup", "create", "bench", "--second")                  // joins the first one
	for _, delay := range []time.Duration{0, 30 * time.Millisecond, 0} { // the service has no room for more
		s3.inject("", "", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(delay)
			s3.service.ServeHTTP(w, r)
		})
		syscall.Sync()
		began := time.Now()
		mustRun(b, "backup", "create", "bench", "--second", "--full")
		took := time.Since(began)
		all := getJSON[api.Backups](b, "backup", "list", "bench").SecondRepository.Backups
		fmt.Printf("S3 with %s per request: backup %.2f s, restore %.2f s\n", delay, took.Seconds(),
			t.measureRestore(b, "backup: "+all[len(all)-1].ID, benchRounds*benchRows)[elapsed])
	}
}

// BenchmarkManyFiles reports the memory of backups, a drill and a copy of a data directory with 200,000 files.
func BenchmarkManyFiles(b *testing.B) {
	t := startPgctlSide(b)
	benchRun(b, exec.Command("sh", "-c", "cd "+t.pgdata+"/base/5 && seq 200000 | split -l 1 -a 6 -d - file && "+
		"chown -R --reference=. ."))
	stop := watchJobMemory()
	t.backup(true)
	t.backup(false)
	mustRun(b, "backup", "verify", "bench")
	began := time.Now()
	two := strings.Replace(mustRun(b, "manifest", "export"), "numberOfInstances: 1", "numberOfInstances: 2", 1)
	if out, err := runCLI(two, "apply", "-f", "-", "--timeout", "10m"); err != nil {
		b.Fatal(err, out)
	}
	b.ReportMetric(time.Since(began).Seconds(), "standby-s")
	b.ReportMetric(stop(), "peak-MB")
}

// measureReinit prints the time and the network traffic of a new standby, and of reinitializing one that differs in
// 1% of its pages: in turns on the file system of the playground and on XFS, which has reflinks.
func (t backupTool) measureReinit(b *testing.B) {
	measure := func(what string, do func()) {
		sent := func() uint64 {
			self, _ := procfs.Self()
			devices, _ := self.NetDev() // a failure shows as no traffic
			return devices["lo"].TxBytes
		}
		syscall.Sync()
		began := time.Now()
		before := sent()
		do()
		fmt.Printf("%s: %.2f s, %d MB sent\n", what, time.Since(began).Seconds(), (sent()-before)>>20)
	}
	_, primary := primaryOf(b, "bench")
	xfs := map[bool]string{true: "dev-2", false: "dev-3"}[primary == "dev-3"]
	if os.Getenv(prebuiltEnv) == "" { // a baseline makes no reflinks
		mountXFS(b, xfs, 30<<30)
	}
	for n := 1; n <= 2; n++ {
		measure("new standby", func() {
			exported := mustRun(b, "manifest", "export")
			apply(b, strings.Replace(exported, fmt.Sprint("Instances: ", n), fmt.Sprint("Instances: ", n+1), 1))
			waitHealthy(b, "bench", n)
		})
	}
	for _, name := range slices.Repeat([]string{"bench-1", "bench-2"}, roundsOr(b, benchRounds)) {
		pgdata := dataDirOf(b, "bench", name)
		standby := backupTool{conninfo: t.conninfo + " host=" + filepath.Join(pgdata, "../../../../../run")}
		old, _ := filepath.Glob(pgdata + "/../../*.diverged-*")
		benchRun(b, exec.Command("rm", append([]string{"-rf"}, old...)...))
		standby.sql(b, "select pg_wal_replay_pause()")
		t.changePages(b)
		measure("reinit on "+benchRun(b, exec.Command("stat", "-fc", "%T", pgdata)),
			func() { mustRun(b, "instance", "reinit", name, "--yes") })
	}
	if testing.Verbose() {
		fmt.Print(mustRun(b, "events", "bench"))
	}
}
