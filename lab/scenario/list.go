package scenario

import (
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// Limits for the write gap. They are far above the targets, so that only a broken cluster exceeds them.
const (
	calm     = 3 * time.Second
	handOver = 20 * time.Second
)

// All returns the scenarios in execution order. Scenarios that can share a cluster are adjacent.
func All() []Scenario {
	return []Scenario{
		{Name: "postmaster SIGKILL", Short: true, where: apart, fresh: true, MostGap: handOver, fault: postmasterKilled},
		{Name: "power loss of the leader", Short: true, where: apart, MostGap: handOver, fault: leaderLost},
		{Name: "power loss of the leader and the Raft leader", Short: true, where: apart, MostGap: handOver, fault: bothLeadersLost},
		{Name: "isolation of the leader", Short: true, where: apart, MostGap: handOver, fault: isolated(hosts.BothWays)},
		{Name: "isolation of the same host again", where: apart, MostGap: 8 * time.Second, fault: isolatedAgain},
		{Name: "isolation: the leader is heard, hears nobody", where: apart, MostGap: handOver, fault: isolated(hosts.Incoming)},
		{Name: "isolation: the leader hears, is not heard", where: apart, MostGap: handOver, fault: isolated(hosts.Outgoing)},
		{Name: "leader cut from the servers only", where: apart, Stays: true, MostGap: calm, fault: cutFromServers},
		{Name: "leader cut from its standbys only", where: apart, MostGap: handOver, fault: cutFromStandbys},
		{Name: "heartbeats pass, WAL does not", where: apart, MostGap: handOver, fault: streamCut},
		{Name: "freeze of the leader, 60 s", where: apart, MostGap: handOver, fault: frozen},
		{Name: "stuns of the leader, 1 s", where: apart, Stays: true, MostGap: calm, patient: true, fault: stunned(theLeader, time.Second, 3)},
		{Name: "stuns of the leader, 2 s", where: apart, MostGap: handOver, fault: stunned(theLeader, 2*time.Second, 3)},
		{Name: "stuns of the leader, 5 s", where: apart, MostGap: handOver, fault: stunned(theLeader, 5*time.Second, 2)},
		{Name: "stuns of the Raft leader, 1 s", where: apart, Stays: true, MostGap: calm, fault: stunned(theRaftLeader, time.Second, 5)},
		{Name: "stuns of the Raft leader, 2 s", where: apart, Stays: true, MostGap: calm, fault: stunned(theRaftLeader, 2*time.Second, 5)},
		{Name: "stuns of the Raft leader, 5 s", where: apart, Stays: true, MostGap: calm, fault: stunned(theRaftLeader, 5*time.Second, 5)},
		{Name: "stuns of all hosts, 1 s", where: apart, Stays: true, MostGap: time.Second + calm, fault: stunned(everybody, time.Second, 5)},
		{Name: "stuns of all hosts, 2 s", where: apart, Stays: true, MostGap: 2*time.Second + calm, fault: stunned(everybody, 2*time.Second, 5)},
		{Name: "stuns of all hosts, 5 s", where: apart, Stays: true, MostGap: 5*time.Second + calm, fault: stunned(everybody, 5*time.Second, 5)},
		{Name: "daemon SIGKILL", Short: true, where: apart, Stays: true, MostGap: calm, fault: daemon(8*time.Second, "pkill", "-KILL", "-x", "pgctl")},
		{Name: "daemon SIGSTOP, until systemd replaces it", where: apart, Stays: true, MostGap: calm, fault: daemon(15*time.Second, "pkill", "-STOP", "-x", "pgctl")},
		{Name: "daemon restart", where: apart, Stays: true, MostGap: calm, fault: daemon(8*time.Second, "systemctl", "restart", "pgctl")},
		{Name: "all daemons stopped, 60 s", where: apart, Stays: true, MostGap: calm, fault: daemonsStopped},
		{Name: "power loss of all servers, 20 s", where: apart, Stays: true, MostGap: calm, fault: serversLost},
		{Name: "a standby lost", where: apart, Stays: true, MostGap: handOver, fault: standbysLost(1)},
		{Name: "both standbys lost, and back", where: apart, Stays: true, MostGap: handOver, fault: standbysLost(2)},
		{Name: "two leaders lost in a row", where: apart, MostGap: handOver, fault: leadersLost},
		{Name: "data disk of the leader full", where: apart, MostGap: handOver, fault: leaderDiskFull},
		{Name: "data disk of a standby full, 20 s", where: apart, Stays: true, MostGap: handOver, fault: disksFull(aStandby)},
		{Name: "disks of all servers full, 20 s", where: apart, Stays: true, MostGap: calm, fault: disksFull(theServers)},
		{Name: "data disk of the leader stalled", where: apart, MostGap: handOver, fault: diskStalled},
		{Name: "data disk of the leader slow, 20 s", where: apart, Stays: true, MostGap: calm, fault: diskSlow},
		{Name: "connections exhausted, 15 s", where: apart, Stays: true, MostGap: calm, fault: connectionsTaken},
		{Name: "pg_authid locked, 10 s", where: apart, Stays: true, MostGap: 10*time.Second + calm, fault: catalogLocked("pg_authid")},
		{Name: "pg_class locked, 10 s", where: apart, Stays: true, MostGap: 10*time.Second + calm, fault: catalogLocked("pg_class")},
		{Name: "synchronous_standby_names cleared by ALTER SYSTEM", where: apart, Stays: true, MostGap: calm, fault: namesCleared},
		{Name: "a tablespace that only the leader's host has a folder for", where: apart, Stays: true, MostGap: handOver, fault: tablespaceMade},
		{Name: "replay paused by hand, leader lost", where: apart, MostGap: 8 * time.Second, fault: replayPaused},
		{Name: "orders that are refused", Short: true, where: apart, Stays: true, MostGap: calm, fault: ordersRefused},
		{Name: "a standby promoted by hand", where: apart, Stays: true, MostGap: handOver, fault: promotedByHand},
		{Name: "commits cancelled while they wait, leader lost", where: apart, MostGap: handOver, fault: commitsCancelled},
		{Name: "a slot lost while its member was away", where: apart, Stays: true, MostGap: handOver, fault: slotLost},
		{Name: "packet loss, 5 %", where: apart, MostGap: handOver, fault: packetsLost(5)},
		{Name: "packet loss, 30 %", where: apart, MostGap: 60 * time.Second, fault: packetsLost(30)},
		{Name: "30 switchovers under load", where: apart, MostGap: handOver, fault: switchovers(30)},
		{Name: "power loss of everything, and return", where: apart, MostGap: 60 * time.Second, fault: allLost},
		{Name: "power loss of everything within a long transaction, the leader stays away", where: apart, MostGap: 60 * time.Second, fault: lostWithinBatch},
		{Name: "power loss of the leader, data centers 20 ms apart", where: apart, MostGap: handOver, fault: lostFarAway},
		{Name: "clocks days apart, leader lost", where: apart, MostGap: 60 * time.Second, fault: clocksApart},
		{Name: "a backend killed, and again after the failover", where: apart, fresh: true, MostGap: handOver, fault: backendKilled},
		{Name: "reports hold up replay, leader lost", where: apart, settings: patientReplay, MostGap: handOver, fault: replayBlocked(0)},
		{Name: "a backlog of replay, leader lost", where: apart, settings: patientReplay, MostGap: 60 * time.Second, fault: replayBlocked(2048)},
		{Name: "both standbys lost, strict", where: apart, durable: strict, Stays: true, MostGap: 60 * time.Second, fault: strictWaits},
		{Name: "archive away for 2 minutes, leader lost, recovery", where: apart, archived: true, MostGap: handOver, fault: archiveAway},
		{Name: "power loss of the leader, JDBC", where: apart, MostGap: handOver, fault: jdbcWrites},
		{Name: "power loss of the leader, PgBouncer", where: apart, MostGap: handOver, through: pgbouncer, fault: leaderLost},
		{Name: "1,000 clients return at once", where: apart, settings: "{max_connections: 1100}", MostGap: 60 * time.Second, fault: crowdReturns(1000)},
		{Name: "power loss of the leader, on the Raft leader's host", where: onServers, fresh: true, MostGap: handOver, fault: bothLeadersLost},
		{Name: "isolation of the leader, on a server", where: onServers, MostGap: handOver, fault: isolated(hosts.BothWays)},
		{Name: "power loss of everything, instances on servers", where: onServers, MostGap: 60 * time.Second, fault: allLost},
		{Name: "loss of a whole data center, 5 instances", where: anywhere, size: 5, MostGap: handOver, fault: siteLost},
		{Name: "loss of a whole data center, commits wait for others", where: anywhere, size: 5, durable: across, MostGap: handOver, fault: siteLost},
	}
}
