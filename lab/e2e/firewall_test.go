package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// blockPort applies an nftables verdict to new connections to a cluster's port on host, until lift is called.
func blockPort(t *testing.T, cluster, host, verdict string) (lift func()) {
	t.Helper()
	nft := func(script string) {
		if out, err := exec.Command("nft", script).CombinedOutput(); err != nil {
			t.Fatalf("nft: %v\n%s", err, out)
		}
	}

	nft(fmt.Sprintf("add table inet fw; add chain inet fw in { type filter hook input priority 0; }; "+
		"add rule inet fw in ip daddr %s tcp dport %d tcp flags syn %s",
		addressOf(host), readDetail(t, cluster).Cluster.Status.Port, verdict))
	return func() { nft("delete table inet fw") }
}

func needFirewall(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil || os.Getuid() != 0 || !netnsAvailable() {
		t.Skip("requires root, nft and a network namespace")
	}
}

// A switchover leads out of a firewall, but not into one.
func TestFirewall(t *testing.T) {
	mainPath(t, "ha")
	needFirewall(t)

	apply(t, manifest("wall", 3))
	waitHealthy(t, "wall", 2)
	w := startWriter(t, "wall")
	first, host := primaryOf(t, "wall")
	status := []string{"status", "wall"}

	lift := blockPort(t, "wall", host, "reject with tcp reset")
	waitForOutput(t, status, "the port of primary "+first+" is unreachable", "pgctl switchover wall")
	mustRun(t, "switchover", "wall", "--yes")
	waitForWrites(t, w)
	waitForOutput(t, status, "the port of "+first+" is unreachable")
	waitForOutput(t, []string{"doctor"}, "standby-port-unreachable")
	lift()
	waitHealthy(t, "wall", 2)

	lift = blockPort(t, "wall", host, "drop")
	out := mustFail(t, "", "switchover", "wall", "--to", first, "--yes")
	if !containsAll(out, []string{"cannot take over", host + " does not answer new connections"}) {
		t.Errorf("the refusal does not name the port: %s", out)
	}
	lift()
	mustRun(t, "switchover", "wall", "--to", first, "--yes")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}

// Other hosts probe a single instance. A standby that cannot connect says why.
func TestFirewallWithoutSuccessor(t *testing.T) {
	rareCase(t, "ha")
	needFirewall(t)

	apply(t, manifest("keep", 1))
	waitHealthy(t, "keep", 0)
	primary, host := primaryOf(t, "keep")
	status := []string{"status", "keep"}
	lift := blockPort(t, "keep", host, "drop")
	waitForOutput(t, status, "the port of primary "+primary+" is unreachable", "firewall of host "+host)
	lift()

	apply(t, manifest("keep", 2))
	waitHealthy(t, "keep", 1)
	mustRun(t, "cluster", "pause", "keep")
	lift = blockPort(t, "keep", host, "drop")
	killPostmaster(t, "keep", "keep-1")
	waitForOutput(t, status, "cannot connect to "+addressOf(host), "timed out")
	lift()
	mustRun(t, "cluster", "resume", "keep")
	waitHealthy(t, "keep", 1)
}
