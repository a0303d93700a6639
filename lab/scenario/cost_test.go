package scenario_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/postgres/config"
)

const (
	aftermath  = 10 * time.Second      // the time after a failover whose cost is reported separately
	reloadTime = 30 * time.Millisecond // for a new primary to load the files that open it
)

// TestFailoverCost is the benchmark behind make bench NAME=cost. For this build and the one in PGCTL_LAB_BASELINE, it
// prints what a failover costs if a host has one primary or a third of PGCTL_LAB_CLUSTERS (default 30), in ROUNDS runs
// (default 3), and what those clusters cost while idle, active and deleted, and with the features of production.
func TestFailoverCost(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "cost" {
		t.Skip("a benchmark; run make bench NAME=cost")
	}
	requireLab(t)

	for _, build := range []string{"baseline", "current"} {
		t.Run(build+" single", func(t *testing.T) {
			o := startBuild(t, build)
			o.create(clusterNames(1))
			o.measureFailovers(costRun{})
		})
		t.Run(build+" many", func(t *testing.T) {
			o := startBuild(t, build)
			o.measureUse("no clusters", 1)
			o.create(clusterNames(o.number("PGCTL_LAB_CLUSTERS", fleetSize)))
			o.measureIdle()
			o.measureActive()
			o.measureFailovers(costRun{writing: true})
			o.measureStopped()
		})
		t.Run(build+" production", func(t *testing.T) {
			o := startBuildOn(t, build, []int{3}) // a virtual IP needs one subnet
			o.createAsInProduction(clusterNames(o.number("PGCTL_LAB_CLUSTERS", fleetSize)))
			o.startPrometheus()
			o.measureActive()
		})
	}
}

const productionSpec = `  enableConnectionPooler: true
  enableMasterPoolerLoadBalancer: true
  pgctl: {backup: {repository: ` + sharedRepository + `}}
`

// createAsInProduction creates clusters whose clients use a pooler's virtual IP, and waits for their first backups.
func (o *overload) createAsInProduction(names []string) {
	o.shell(o.lab.Hosts()[0], "install -d -m 1777 "+sharedRepository)
	_, err := o.api.AddVirtualIPPool(o.Context(), api.VirtualIPPoolRequest{Name: "a", Range: "10.77.1.100-10.77.1.199"})
	o.must(err)

	o.extraSpec = productionSpec
	o.route = api.DSNRequest{Via: api.ViaVIP, Pooler: true, Driver: api.DriverPgx}
	o.create(names)
	for _, name := range names {
		o.poll("the first backup of "+name, func(ctx context.Context) error {
			list, err := o.api.Backups(ctx, name, client.ReadOptions{})
			if err == nil && len(list.Backups) == 0 {
				err = errors.New("none yet")
			}
			return err
		})
	}
}

const prometheusConfig = `global: {scrape_interval: 15s}
scrape_configs:
  - job_name: pgctl
    scheme: https
    tls_config: {ca_file: %q, cert_file: %q, key_file: %q}
    static_configs: [{targets: ["%s"]}]
`

// startPrometheus scrapes all hosts until the test ends, and returns once it has succeeded.
func (o *overload) startPrometheus() {
	const address = "127.0.0.1:9090"
	program, err := harness.Prometheus()
	o.must(err)
	operator := o.lab.Operator()
	dir := o.TempDir()
	config := fmt.Sprintf(prometheusConfig, operator.CA, operator.Cert, operator.Key,
		strings.Join(operator.Addresses, `", "`))
	o.must(os.WriteFile(dir+"/config.yaml", []byte(config), 0o600))

	c := o.lab.ClientCommand(o.Context(), program,
		"--config.file="+dir+"/config.yaml", "--storage.tsdb.path="+dir+"/data", "--web.listen-address="+address)
	o.must(c.Start())
	o.Cleanup(func() { _ = c.Wait() }) // the end of the test has killed it

	web := http.Client{Transport: &http.Transport{DialContext: o.dial, DisableKeepAlives: true}}
	o.poll("Prometheus to scrape all hosts", func(context.Context) error {
		response, err := web.Get("http://" + address + "/api/v1/targets")
		if err != nil {
			return err
		}
		defer response.Body.Close()

		targets, err := io.ReadAll(response.Body)
		if err == nil && strings.Count(string(targets), `"health":"up"`) < len(operator.Addresses) {
			err = errors.New(string(targets))
		}
		return err
	})
}

// costRun is a way to measure a failover.
type costRun struct {
	writing bool // each cluster has a client, whose backends count toward the CPU time
}

// startBuild starts hosts with the "current" or the "baseline" build. The current command line drives both.
func startBuild(t *testing.T, name string) *overload { return startBuildOn(t, name, []int{1, 1, 1}) }

func startBuildOn(t *testing.T, name string, sites []int) *overload {
	config := hosts.Config{Name: labName("pgctl-load"), Sites: sites}
	if name == "current" {
		return newOverloadOn(t, config)
	}

	baseline := os.Getenv("PGCTL_LAB_BASELINE")
	if baseline == "" {
		t.Skip("PGCTL_LAB_BASELINE is not set")
	}
	t.Setenv("PGCTL_LAB_BINARY", baseline)
	o := newOverloadOn(t, config)
	o.binary = build(t, "cmd/pgctl")
	return o
}

func (o *overload) number(variable string, fallback int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(variable), strconv.Itoa(fallback)))
	o.must(err)
	return n
}

// measureFailovers cuts the power of a host that has primaries and is not the Raft leader, ROUNDS times for each run.
func (o *overload) measureFailovers(runs ...costRun) {
	runs = slices.Repeat(runs, o.number("ROUNDS", 3))
	for _, run := range runs {
		leader, host := o.leaderAndOther()
		if len(o.primariesOn(host)) == 0 { // there is only one cluster
			o.pgctl("", "switchover", clusterNames(1)[0], "--to", o.shell(host, "ls /var/lib/pgctl/instances"), "--yes")
			o.awaitHealthy()
		}

		o.measureFailover(host, run)
		o.restoreHost(leader, host)
	}
}

// measureFailover logs all that the other hosts spend from the loss of a host until the last of its clusters is open,
// and in the aftermath.
func (o *overload) measureFailover(lost hosts.Host, run costRun) {
	survivors := slices.DeleteFunc(o.lab.Hosts(), func(h hosts.Host) bool { return h.Name == lost.Name })
	clusters := o.primariesOn(lost)
	writers := map[string]*writer.Writer{}
	for _, c := range clusters {
		if run.writing {
			writers[c.Name] = o.startWriter(c.Name, usualClient)
		}
	}
	o.must(harness.Sleep(o.Context(), 5*time.Second+rand.N(time.Second)))

	cpuAtFault := o.cpuTime(survivors)
	fault := time.Now()
	o.must(o.lab.Kill(o.Context(), lost))
	for _, c := range clusters {
		o.awaitOpen(o.instanceDirs(survivors, c.Name))
	}
	o.must(harness.Sleep(o.Context(), reloadTime))
	opened := time.Now()
	cpuWhenOpen := o.cpuTime(survivors)
	o.must(harness.Sleep(o.Context(), aftermath))

	during := describeCPU(cpuAtFault, cpuWhenOpen, len(clusters))
	after := describeCPU(cpuWhenOpen, o.cpuTime(survivors), len(clusters))

	clients := "no client"
	var gap time.Duration
	for name, w := range writers {
		gap = max(gap, o.verify(name, w).LongestGap)
		clients = fmt.Sprintf("longest write gap %.2f s", gap.Seconds())
	}
	o.Logf("%d primaries lost, open after %.2f s, %s; per failover: %s; in the next %s: %s",
		len(clusters), opened.Sub(fault).Seconds(), clients, during, aftermath, after)
}

// instanceDirs returns the directories of a cluster's incarnations, as seen from outside the hosts.
func (o *overload) instanceDirs(on []hosts.Host, cluster string) (dirs []string) {
	for _, h := range on {
		found, err := filepath.Glob(h.DataDir() + "/instances/" + cluster + "-*/????????")
		o.must(err)
		dirs = append(dirs, found...)
	}
	if len(dirs) == 0 {
		o.Fatalf("%s has no directory", cluster)
	}
	return dirs
}

// awaitOpen waits until one of dirs has the files of an open primary. Asking would take CPU time from the hosts.
func (o *overload) awaitOpen(dirs []string) {
	isOpen := func(dir string) bool {
		if _, err := os.Stat(dir + "/pgdata/standby.signal"); err == nil {
			return false
		}
		conf, err := os.ReadFile(dir + "/pgdata/postgresql.conf")
		o.must(err)
		return strings.Contains(string(conf), config.Line(config.OpenSetting, "on"))
	}
	for !slices.ContainsFunc(dirs, isOpen) {
		o.must(harness.Sleep(o.Context(), 5*time.Millisecond))
	}
}

type cpuTimes struct{ daemons, postgres time.Duration }

func (o *overload) cpuTime(of []hosts.Host) (sum cpuTimes) {
	for _, h := range of {
		daemon, err := o.lab.CPUTime(h, "pgctl")
		o.must(err)
		postgres, err := o.lab.CPUTime(h, "*-postgres*")
		o.must(err)
		sum.daemons += daemon
		sum.postgres += postgres
	}
	return sum
}

// describeCPU returns the share of one of several failovers.
func describeCPU(before, after cpuTimes, failovers int) string {
	daemons := (after.daemons - before.daemons).Milliseconds() / int64(failovers)
	postgres := (after.postgres - before.postgres).Milliseconds() / int64(failovers)
	return fmt.Sprintf("%d ms of CPU (daemons %d, PostgreSQL %d)", daemons+postgres, daemons, postgres)
}
