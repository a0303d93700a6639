package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A problem of the installation reaches the status, doctor, the metrics and the events with one code and severity.
func TestDeadRaftServerIsAProblemEverywhere(t *testing.T) {
	rareCase(t, "monitoring")

	const code = "raft-server-unreachable"
	dead := "dev-3"
	if raftLeader(t) == dead {
		dead = "dev-2"
	}
	token := createToken(t, "scraper")
	mustRun(t, "status")
	killHost(t, dead)

	eventually(t, "status fails for the server", func() (bool, string) {
		out, err := runCLI("", "status")
		return err != nil && strings.Contains(out, "degraded: Raft server "+dead+" is unreachable"), out
	})
	wantOutput(t, mustFail(t, "", "doctor"), "Raft server "+dead+" is unreachable")
	wantOutput(t, requestWithToken(t, raftLeader(t), token, "GET", "/metrics"),
		fmt.Sprintf(`pgctl_installation_problems{code=%q,severity="warning",subject=%q} 1`, code, dead))

	awaitEvent := func(text string) {
		eventually(t, "there is the event "+text, func() (bool, string) {
			out := mustRun(t, "events")
			return strings.Contains(out, text), out
		})
	}
	awaitEvent(code + ": Raft server " + dead)

	mustRun(t, "dev", "start", dead)
	awaitEvent(code + " of " + dead + " has ended; the installation is healthy")
}

// Without a Raft leader, the status says that it is partial, and does not advise giving up commits.
func TestPartialViewRisksNoData(t *testing.T) {
	rareCase(t, "ha")

	const name = "halfseen"
	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)

	_, primary := primaryOf(t, name)
	survivor := "dev-1"
	if primary == survivor {
		survivor = "dev-2"
	}
	lost := slices.DeleteFunc([]string{"dev-4", "dev-3", "dev-2", "dev-1"}, func(host string) bool {
		return host == survivor || host == primary
	})
	lost = append(lost, primary) // last, so that no failover begins
	for _, host := range lost {
		killHost(t, host)
	}

	eventually(t, "the cluster is down", func() (bool, string) {
		out, _ := runCLI("", "status", name)
		if strings.Contains(out, "partial view") && strings.Contains(out, "--allow-data-loss") {
			t.Fatal(out)
		}
		return strings.Contains(out, "partial view") && strings.Contains(out, "may know better"), out
	})

	var started sync.WaitGroup
	for _, host := range lost {
		started.Go(func() { _, _ = runCLI("", "dev", "start", host) }) // waitForHosts tells
	}
	started.Wait()
	waitForHosts(t)
	waitHealthy(t, name, 2)
}
