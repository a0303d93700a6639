package daemon_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// BenchmarkDaemonWith10000Clusters measures the memory, CPU and startup time of a daemon that is Raft leader
// for 10,000 clusters. It uses the addresses of pgctl dev. The 1,000 hosts do not exist and send no
// heartbeats, which is more work for the controller than healthy hosts.
func BenchmarkDaemonWith10000Clusters(b *testing.B) {
	dir, err := os.MkdirTemp("", "pgctl-fleet-")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil { // for the user that PostgreSQL would run as
		b.Fatal(err)
	}
	binary := filepath.Join(dir, "pgctl")
	run := func(args ...string) string {
		b.Helper()
		output, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		if err != nil {
			b.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, output)
		}
		return string(output)
	}
	run("go", "build", "-trimpath", "-o", binary, "github.com/pgctl/pgctl/cmd/pgctl")
	playground := filepath.Join(dir, "dev")
	run(binary, "dev", "up", "--no-backups", "--hosts", "1", "--dir", playground)
	run(binary, "dev", "down", "--dir", playground)
	fillStore(b, playground, 10_000)
	for b.Loop() {
		start := time.Now()
		run(binary, "dev", "up", "--dir", playground)
		b.ReportMetric(float64(time.Since(start).Milliseconds()), "ready-ms")
		pid := strings.TrimSpace(run("pgrep", "-f", "^"+regexp.QuoteMeta(binary)+" daemon"))
		before := cpuTicks(b, pid)
		const settle = 20 * time.Second
		time.Sleep(settle) // the measurement interval
		b.ReportMetric(float64(cpuTicks(b, pid)-before)/100/settle.Seconds()*100, "cpu-%")
		b.ReportMetric(processMB(b, pid, "VmRSS"), "rss-MB")
		b.ReportMetric(processMB(b, pid, "RssAnon"), "rss-anonymous-MB") // excludes reclaimable file pages
		b.ReportMetric(processMB(b, pid, "VmHWM"), "peak-MB")
		run(binary, "dev", "down", "--dir", playground)
	}
}

// fillStore adds three-instance clusters to the store of a stopped playground.
func fillStore(b *testing.B, playground string, clusters int) {
	host := filepath.Join(playground, "dev-1")
	identity, err := pki.Load(filepath.Join(playground, "ca.pem"), filepath.Join(host, "host.pem"),
		filepath.Join(host, "host-key.pem"), time.Now())
	if err != nil {
		b.Fatal(err)
	}
	store, err := raftstore.Open(raftstore.Config{
		Dir: filepath.Join(host, "data", "raft"), Name: "dev-1", Listen: "127.0.0.1:7433", TLS: identity.ServerConfig(),
	})
	if err != nil {
		b.Fatal(err)
	}
	apply := func(commands ...raftstore.Command) {
		if _, err := store.Apply(context.Background(), commands...); err != nil {
			b.Error(err)
		}
	}
	apply(raftstore.PutSetting{Key: "postgres.port.first", Value: "2000"},
		raftstore.PutSetting{Key: "postgres.port.last", Value: "65000"})
	for h := range 1000 {
		apply(raftstore.PutHost{Host: model.Host{
			Name: fmt.Sprintf("host-%d", h), DataCenter: "a", Address: "10.0.0.1", API: "10.0.0.1:7432",
		}})
	}
	var writers sync.WaitGroup
	for w := range 50 {
		writers.Go(func() {
			for i := w; i < clusters; i += 50 {
				apply(clusterCommands(i)...)
			}
		})
	}
	writers.Wait()
	if err := store.Close(); err != nil {
		b.Fatal(err)
	}
}

// clusterCommands returns the commands that create cluster i with a primary and two standbys.
func clusterCommands(i int) []raftstore.Command {
	name := fmt.Sprintf("cluster-%05d", i)
	incarnations, instances := []model.Incarnation{}, []model.Instance{}
	for n := range 3 {
		incarnations = append(incarnations, model.Incarnation(fmt.Sprintf("%c%07d", 'a'+n, i)))
		instances = append(instances, model.Instance{
			Name: fmt.Sprintf("%s-%d", name, n), Cluster: name, Ordinal: n, Host: fmt.Sprintf("host-%d", (i*3+n)%1000),
			Incarnation: incarnations[n], Desired: model.DesiredRunning,
		})
	}
	return []raftstore.Command{
		raftstore.PutCluster{Cluster: model.Cluster{
			Name: name, Namespace: "prod", Team: "team", Labels: map[string]string{"app": name, "tier": "gold"},
			Spec: model.ClusterSpec{
				Version: 15, Instances: 3,
				Parameters: map[string]string{"max_connections": "200", "shared_buffers": "1GB"},
				Users:      map[string][]string{"app": {"LOGIN"}}, Databases: map[string]string{"app": "app"},
				VolumeSize: "10Gi", Durability: model.Durability{Mode: model.Quorum},
			},
		}},
		raftstore.SetInstances{Cluster: name, Put: instances},
		raftstore.SetLeadership{Next: model.Leadership{
			Cluster: name, Mode: model.Quorum, Epoch: 3, Phase: model.Steady, Primary: incarnations[0],
			SteadyEpoch: 3, Serving: true, SystemID: "7300000000000000000",
			Rule: model.SyncRule{Primary: incarnations[0], Standbys: incarnations[1:], Acks: 1, Version: 4},
			History: []model.TimelineRecord{{
				Timeline: 1, Epoch: 3, Primary: incarnations[0], State: model.TimelineSteady,
				Reason: "the cluster was created", At: time.Now(),
			}},
		}},
	}
}

// cpuTicks returns the CPU time of a process in hundredths of a second.
func cpuTicks(b *testing.B, pid string) (ticks int) {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		b.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	for _, field := range strings.Fields(rest)[11:13] { // utime, stime; proc(5)
		n, _ := strconv.Atoi(field)
		ticks += n
	}
	return ticks
}

// processMB reads a size from /proc/PID/status.
func processMB(b *testing.B, pid, field string) float64 {
	status, err := os.ReadFile("/proc/" + pid + "/status")
	if err != nil {
		b.Fatal(err)
	}
	found := regexp.MustCompile(field + `:\s+(\d+) kB`).FindSubmatch(status)
	if found == nil {
		b.Fatalf("/proc/%s/status has no %s", pid, field)
	}
	kb, _ := strconv.Atoi(string(found[1]))
	return float64(kb) / 1024
}
