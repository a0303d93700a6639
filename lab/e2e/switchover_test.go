package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

// The Raft leader is deposed while it prepares a switchover. Its successor moves the primary, and only once.
func TestSwitchoverOutlastsRaftElection(t *testing.T) {
	rareCase(t, "ha")

	const cluster = "deposed"
	apply(t, manifest(cluster, 3))
	waitHealthy(t, cluster, 2)
	w := startWriter(t, cluster)

	for _, receiver := range []string{"leader", "follower"} {
		epoch := readDetail(t, cluster).Leadership.Epoch
		address := serverWithRole(t, receiver).API
		switched := make(chan error, 1)

		whileCheckpointWaits(t, cluster, func() {
			out, err := runCLI("", "switchover", cluster, "--address", address, "--yes")
			t.Log(out)
			switched <- err
		}, func() { deposeRaftLeader(t) })

		if err := <-switched; err != nil {
			t.Fatalf("the switchover through the %s: %v", receiver, err)
		}
		waitHealthy(t, cluster, 2)
		waitForWrites(t, w)
		if now := readDetail(t, cluster).Leadership.Epoch; now != epoch+1 {
			t.Errorf("the switchover through the %s went from epoch %d to %d", receiver, epoch, now)
		}
	}

	checkNoDataLoss(t, w)
	purgeCluster(t, cluster)
}

// whileCheckpointWaits starts request in the background, and holds up its checkpoint until meanwhile has returned.
func whileCheckpointWaits(t *testing.T, cluster string, request, meanwhile func()) {
	t.Helper()
	primary, _ := primaryOf(t, cluster)
	conn := connectAsAgent(t, cluster, primary)
	awaitProcess := func(condition string) (pid int) {
		eventually(t, "a process with "+condition, func() (bool, string) {
			err := conn.QueryRow(t.Context(), "select pid from pg_stat_activity where "+condition).Scan(&pid)
			return err == nil, fmt.Sprint(err)
		})
		return pid
	}

	checkpointer := awaitProcess("backend_type = 'checkpointer'")
	signal(t, checkpointer, syscall.SIGSTOP)
	defer signal(t, checkpointer, syscall.SIGCONT)

	go request()
	awaitProcess("wait_event = 'CheckpointStart'")
	meanwhile()
}

// deposeRaftLeader suspends the Raft leader's daemon until it has a successor.
func deposeRaftLeader(t *testing.T) {
	t.Helper()
	leader := serverWithRole(t, "leader")
	follower := serverWithRole(t, "follower")

	daemon := processesOf(t, leader.Name).Daemon
	signal(t, daemon, syscall.SIGSTOP)
	defer signal(t, daemon, syscall.SIGCONT)

	eventually(t, "another Raft leader", func() (bool, string) {
		now := harness.RaftLeader(getJSON[api.Servers](t, "system", "raft", "list", "--address", follower.API).Servers)
		return now != "" && now != leader.Name, now
	})
}

// serverWithRole returns the host of a Raft server with the given role.
func serverWithRole(t *testing.T, role string) api.HostDetail {
	t.Helper()
	waitForHosts(t)
	servers := getJSON[api.Servers](t, "system", "raft", "list").Servers
	for _, host := range getJSON[[]api.HostDetail](t, "host", "list") {
		if slices.ContainsFunc(servers, func(s api.Server) bool { return s.Name == host.Name && s.Role == role }) {
			return host
		}
	}
	t.Fatalf("no server is a %s: %+v", role, servers)
	return api.HostDetail{}
}
