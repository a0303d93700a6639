package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestBusyFailovers compares the write gap of one lost primary with that of ten, out of 30 clusters.
func TestBusyFailovers(t *testing.T) {
	b := newBusyHosts(t, "pgctl-ten")
	names := clusterNames(fleetSize)
	for _, count := range []int{3, fleetSize} { // a third of the primaries are on each host
		b.ensureClusters(names[:count])
		b.measureHostLoss("default timeout", 3, usualClient, false)
	}
}

// TestBusyThreeHundred creates 300 clusters of one instance with one command, or PGCTL_LAB_CLUSTERS, cuts the power,
// and asks for the status.
func TestBusyThreeHundred(t *testing.T) {
	b := newBusyHosts(t, "pgctl-300")
	var manifests strings.Builder
	b.names = clusterNames(clusterCount(t, 300))
	for n, name := range b.names {
		edits := strings.NewReplacer("Instances: 3", "Instances: 1", "acme", fmt.Sprint("team", n%10))
		fmt.Fprintf(&manifests, edits.Replace(overloadManifest), name)
	}

	b.disturb("one apply", func() { b.pgctl(manifests.String(), "apply", "-f", "-") })
	b.logMemory()
	b.disturb("clients connect", b.connectClients)
	b.disturb("power cut", b.cutPower)

	began := time.Now()
	_, _ = b.tryPgctl("", "status") // a warning is no failure here
	t.Logf("status takes %s", time.Since(began).Round(10*time.Millisecond))
	b.verifyAll()
}

// memoryScript prints the proportional set sizes of PostgreSQL and of the daemon in kB, and the number of postmasters.
const memoryScript = `pss() {
		for pid; do cat /proc/$pid/smaps_rollup; done 2>&1 | awk '/^Pss:/ {kb += $2} END {print kb + 0}'
	}
	echo $(pss $(pgrep -x postgres)) $(pss $(systemctl show --value -p MainPID pgctl)) $(pgrep -c -P 1 -x postgres)`

// logMemory logs what an instance and the daemon take on the first host.
func (o *overload) logMemory() {
	var postgres, daemon, instances int
	_, err := fmt.Sscan(o.shell(o.lab.Hosts()[0], memoryScript), &postgres, &daemon, &instances)
	o.must(err)
	o.Logf("%d instances take %d MB each, and the daemon %d MB", instances, (postgres/max(instances, 1))>>10, daemon>>10)
}
