package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

// waitForServers waits until the Raft group has a leader and exactly the named voters, given in sorted order.
func waitForServers(t *testing.T, name string, names ...string) {
	t.Helper()
	eventually(t, name, func() (bool, string) {
		var have []string
		hasLeader := false
		out := getJSON[api.Servers](t, "system", "raft", "list")
		for _, s := range out.Servers {
			if s.Role != "joining" {
				have = append(have, s.Name)
			}
			hasLeader = hasLeader || s.Role == "leader"
		}
		slices.Sort(have)
		return hasLeader && slices.Equal(have, names), fmt.Sprintf("%+v", out)
	})
}

// A host calls itself a server before it has a vote. Whoever waits for the status before taking down the next host must
// not lose the quorum.
func TestStatusWaitsForThirdVoter(t *testing.T) {
	rareCase(t, "hosts")

	wiped := "dev-3"
	if raftLeader(t) == wiped {
		wiped = "dev-2"
	}
	killHost(t, wiped)
	if err := os.RemoveAll(filepath.Join(testbed.dir, wiped, "data")); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "dev", "start", wiped)

	c, err := testbed.newClient()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	awaitRaftProblems := func(some bool) {
		for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			if all, err := c.Statuses(t.Context(), client.ReadOptions{}); err == nil && some == (len(all.Raft) > 0) {
				return
			}
		}
		t.Fatalf("the status does not change:\n%s", mustRun(t, "system", "raft", "list"))
	}
	waitForOutput(t, []string{"events"}, wiped+" left the Raft group")
	awaitRaftProblems(true)
	awaitRaftProblems(false)

	prediction, err := c.WhatIf(t.Context(), "dev-1", "")
	if err != nil || !prediction.Losses[0].RaftQuorum {
		t.Errorf("the status has no problem, but the loss of dev-1 would cost the quorum: %+v, %v", prediction, err)
	}
}

// A lost server is replaced, so the group survives a second loss. After the quorum is lost, an operator
// recovers the group from the survivor, and the returning servers abandon their old group. No acknowledged
// row is lost.
func TestServerLossAndRecovery(t *testing.T) {
	rareCase(t, "hosts")

	mustRun(t, "system", "setting", "set", "servers.timeout", "6s")
	apply(t, manifest("rim", 2, "pgctl: {placement: {dataCenters: [a]}}")) // dev-1 and dev-4
	waitHealthy(t, "rim", 1)
	for _, i := range getJSON[api.ClusterDetail](t, "show", "rim").Instances {
		if current, _ := primaryOf(t, "rim"); i.Host == "dev-1" && i.Name != current {
			mustRun(t, "switchover", "rim", "--to", i.Name, "--yes")
		}
	}
	primary, _ := primaryOf(t, "rim")
	w := startWriter(t, "rim")
	killHost(t, "dev-2")
	waitForServers(t, "another host takes the place of dev-2", "dev-1", "dev-3", "dev-4")
	key := filepath.Join(testbed.dir, "dev-4/data/secret.key")
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the new server's key for secrets: %v, %v", info, err)
	}
	killHost(t, "dev-3")
	mustRun(t, "system", "setting", "set", "custom.after", "two losses")
	waitForWrites(t, w)
	out := mustFail(t, "", "system", "raft", "recover", "dev-1", "--yes", "--lost", "dev-3", "--lost", "dev-4")
	if !strings.Contains(out, "form a majority") {
		t.Errorf("unexpected error for a recovery with quorum: %s", out)
	}

	killHost(t, "dev-4")
	eventually(t, "status reports the loss of quorum", func() (bool, string) {
		out, err := runCLI("", "status")
		return err != nil && strings.Contains(out, "1 of 3 servers are reachable"), out
	})
	out = mustFail(t, "", "system", "raft", "recover", "dev-1", "--yes")
	if !strings.Contains(out, "permanently remove dev-3, dev-4") {
		t.Errorf("the error does not list the lost servers: %s", out)
	}
	mustRun(t, "system", "raft", "recover", "dev-1", "--yes", "--lost", "dev-3", "--lost", "dev-4")
	waitForServers(t, "dev-1 is the only server", "dev-1")
	if out := mustRun(t, "system", "setting", "get", "custom.after"); !strings.Contains(out, "two losses") {
		t.Errorf("a setting was lost in the recovery: %s", out)
	}
	waitForOutput(t, []string{"events"}, "unknown until its running primary confirms it")

	mustRun(t, "dev", "start", "dev-3") // with dev-4 it is a majority of the old group
	mustRun(t, "dev", "start", "dev-4")
	// Simulate a new machine with the old name.
	if err := os.RemoveAll(filepath.Join(testbed.dir, "dev-2/data")); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "dev", "start", "dev-2")
	waitForServers(t, "three data centers have a server again", "dev-1", "dev-2", "dev-3")
	waitHealthy(t, "rim", 1)
	if now, _ := primaryOf(t, "rim"); now != primary {
		t.Errorf("%s is the primary, although %s has kept running with all WAL", now, primary)
	}
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	eventually(t, "the former server deletes the secret key", func() (bool, string) {
		_, err := os.Stat(key)
		return os.IsNotExist(err), fmt.Sprint(err)
	})

	mustRun(t, "host", "drain", "dev-2", "--yes")
	waitForServers(t, "the drained server is replaced", "dev-1", "dev-3", "dev-4")
	killHost(t, "dev-2")
	eventually(t, "a host that was a server is removed", func() (bool, string) {
		out, err := runCLI("", "host", "remove", "dev-2")
		return err == nil, out
	})
	mustRun(t, "system", "setting", "set", "custom.after", "the removal")
}
