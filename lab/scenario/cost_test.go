package scenario_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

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
// (default 3), and what those clusters cost while idle, active and deleted.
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
			o.create(clusterNames(o.number("PGCTL_LAB_CLUSTERS", fleetSize)))
			o.measureFailovers(costRun{writing: true})
		})
		t.Run(build+" watching", func(t *testing.T) {
			o := startBuild(t, build)
			o.create(clusterNames(o.number("PGCTL_LAB_CLUSTERS", fleetSize)))
			o.measureIdle()
			o.measureActive()
			o.measureStopped()
		})
	}
}

// costRun is a way to measure a failover.
type costRun struct {
	writing bool // each cluster has a client, whose backends count toward the CPU time
}

// startBuild starts hosts with the "current" or the "baseline" build. The current command line drives both.
func startBuild(t *testing.T, name string) *overload {
	if name == "current" {
		return newOverload(t)
	}

	baseline := os.Getenv("PGCTL_LAB_BASELINE")
	if baseline == "" {
		t.Skip("PGCTL_LAB_BASELINE is not set")
	}
	t.Setenv("PGCTL_LAB_BINARY", baseline)
	o := newOverload(t)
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
	for n, run := range runs {
		leader, host := o.leaderAndOther()
		if len(o.primariesOn(host)) == 0 { // there is only one cluster
			o.pgctl("", "switchover", clusterNames(1)[0], "--to", o.shell(host, "ls /var/lib/pgctl/instances"), "--yes")
			o.awaitHealthy()
		}

		o.measureFailover(host, run)
		if n < len(runs)-1 {
			o.restoreHost(leader, host)
		}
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
