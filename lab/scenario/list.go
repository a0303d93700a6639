package scenario

import (
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// Limits for the write gap. They are far above the targets, so that only a broken cluster exceeds them.
const (
	steadyGap   = 3 * time.Second
	failoverGap = 20 * time.Second
)

// All returns the scenarios in execution order. Scenarios that can share a cluster are adjacent.
func All() []Scenario {
	return []Scenario{
		{Name: "postmaster SIGKILL", placement: onDataHosts, fresh: true, MaxGap: failoverGap, fault: killPostmaster},
		{Name: "power loss of the leader", Short: true, placement: onDataHosts, MaxGap: failoverGap, fault: losePrimary},
		{Name: "power loss of the leader and the Raft leader", placement: onDataHosts, MaxGap: failoverGap, fault: losePrimaryAndRaftLeader},
		{Name: "isolation of the leader", placement: onDataHosts, MaxGap: failoverGap, fault: isolatePrimary(hosts.BothWays)},
		{Name: "isolation of the same host again", placement: onDataHosts, MaxGap: 8 * time.Second, fault: isolateTwice},
		{Name: "isolation: the leader is heard, hears nobody", placement: onDataHosts, MaxGap: failoverGap, fault: isolatePrimary(hosts.Incoming)},
		{Name: "isolation: the leader hears, is not heard", placement: onDataHosts, MaxGap: failoverGap, fault: isolatePrimary(hosts.Outgoing)},
		{Name: "leader cut from the servers only", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: cutFromServers},
		{Name: "leader cut from its standbys only", placement: onDataHosts, MaxGap: failoverGap, fault: cutFromStandbys},
		{Name: "heartbeats pass, WAL does not", placement: onDataHosts, MaxGap: failoverGap, fault: blockReplication},
		{Name: "freeze of the leader, 60 s", placement: onDataHosts, MaxGap: failoverGap, fault: freezePrimary},
		{Name: "stuns of the leader, 1 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, longWriteTimeout: true, fault: freezeRepeatedly(selectPrimary, time.Second, 3)},
		{Name: "stuns of the leader, 2 s", placement: onDataHosts, MaxGap: failoverGap, fault: freezeRepeatedly(selectPrimary, 2*time.Second, 3)},
		{Name: "stuns of the leader, 5 s", placement: onDataHosts, MaxGap: failoverGap, fault: freezeRepeatedly(selectPrimary, 5*time.Second, 2)},
		{Name: "stuns of the Raft leader, 1 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: freezeRepeatedly(selectRaftLeader, time.Second, 5)},
		{Name: "stuns of the Raft leader, 2 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: freezeRepeatedly(selectRaftLeader, 2*time.Second, 5)},
		{Name: "stuns of the Raft leader, 5 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: freezeRepeatedly(selectRaftLeader, 5*time.Second, 5)},
		{Name: "stuns of all hosts, 1 s", placement: onDataHosts, NoFailover: true, MaxGap: time.Second + steadyGap, fault: freezeRepeatedly(selectAll, time.Second, 5)},
		{Name: "stuns of all hosts, 2 s", placement: onDataHosts, NoFailover: true, MaxGap: 2*time.Second + steadyGap, fault: freezeRepeatedly(selectAll, 2*time.Second, 5)},
		{Name: "stuns of all hosts, 5 s", placement: onDataHosts, NoFailover: true, MaxGap: 5*time.Second + steadyGap, fault: freezeRepeatedly(selectAll, 5*time.Second, 5)},
		{Name: "daemon SIGKILL", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: disruptDaemon(8*time.Second, "pkill", "-KILL", "-x", "pgctl")},
		{Name: "daemon SIGSTOP, until systemd replaces it", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: disruptDaemon(15*time.Second, "pkill", "-STOP", "-x", "pgctl")},
		{Name: "daemon restart", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: disruptDaemon(8*time.Second, "systemctl", "restart", "pgctl")},
		{Name: "all daemons stopped, 60 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: stopDaemons},
		{Name: "power loss of all servers, 20 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: loseServers},
		{Name: "a standby lost", placement: onDataHosts, NoFailover: true, MaxGap: failoverGap, fault: loseStandbys(1)},
		{Name: "both standbys lost, and back", placement: onDataHosts, NoFailover: true, MaxGap: failoverGap, fault: loseStandbys(2)},
		{Name: "two leaders lost in a row", placement: onDataHosts, MaxGap: failoverGap, fault: loseTwoPrimaries},
		{Name: "data disk of the leader full", placement: onDataHosts, MaxGap: failoverGap, fault: fillPrimaryDisk},
		{Name: "data disk of a standby full, 20 s", placement: onDataHosts, NoFailover: true, MaxGap: failoverGap, fault: fillDisks(selectStandby)},
		{Name: "disks of all servers full, 20 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: fillDisks(selectServers)},
		{Name: "data disk of the leader stalled", placement: onDataHosts, MaxGap: failoverGap, fault: stallDisk},
		{Name: "data disk of the leader slow, 20 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: slowDisk},
		{Name: "connections exhausted, 15 s", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: exhaustConnections},
		{Name: "pg_authid locked, 10 s", placement: onDataHosts, NoFailover: true, MaxGap: 10*time.Second + steadyGap, fault: lockCatalog("pg_authid")},
		{Name: "pg_class locked, 10 s", placement: onDataHosts, NoFailover: true, MaxGap: 10*time.Second + steadyGap, fault: lockCatalog("pg_class")},
		{Name: "synchronous_standby_names cleared by ALTER SYSTEM", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: clearSyncStandbyNames},
		{Name: "a tablespace that only the leader's host has a folder for", placement: onDataHosts, NoFailover: true, MaxGap: failoverGap, fault: createTablespace},
		{Name: "replay paused by hand, leader lost", placement: onDataHosts, MaxGap: 8 * time.Second, fault: pauseReplay},
		{Name: "orders that are refused", placement: onDataHosts, NoFailover: true, MaxGap: steadyGap, fault: sendInvalidRequests},
		{Name: "a standby promoted by hand", placement: onDataHosts, NoFailover: true, MaxGap: failoverGap, fault: promoteManually},
		{Name: "commits cancelled while they wait, leader lost", placement: onDataHosts, MaxGap: failoverGap, fault: cancelCommits},
		{Name: "a slot lost while its member was away", placement: onDataHosts, NoFailover: true, MaxGap: failoverGap, fault: invalidateSlot},
		{Name: "packet loss, 5 %", placement: onDataHosts, MaxGap: failoverGap, fault: dropPackets(5)},
		{Name: "packet loss, 30 %", placement: onDataHosts, MaxGap: 60 * time.Second, fault: dropPackets(30)},
		{Name: "30 switchovers under load", placement: onDataHosts, MaxGap: failoverGap, fault: switchovers(30)},
		{Name: "power loss of everything, and return", placement: onDataHosts, MaxGap: 60 * time.Second, fault: powerCycleAll},
		{Name: "power loss of everything within a long transaction, the leader stays away", placement: onDataHosts, MaxGap: 60 * time.Second, fault: loseAllInTransaction},
		{Name: "power loss of the leader, data centers 20 ms apart", placement: onDataHosts, MaxGap: failoverGap, fault: losePrimaryWithLatency},
		{Name: "clocks days apart, leader lost", placement: onDataHosts, MaxGap: 60 * time.Second, fault: skewClocks},
		{Name: "a backend killed, and again after the failover", placement: onDataHosts, fresh: true, MaxGap: failoverGap, fault: killBackendTwice},
		{Name: "reports hold up replay, leader lost", placement: onDataHosts, settings: unlimitedReplayDelay, MaxGap: failoverGap, fault: blockReplay(0)},
		{Name: "a backlog of replay, leader lost", placement: onDataHosts, settings: unlimitedReplayDelay, MaxGap: 60 * time.Second, fault: blockReplay(2048)},
		{Name: "both standbys lost, strict", placement: onDataHosts, durability: strict, NoFailover: true, MaxGap: 60 * time.Second, fault: loseStandbysStrict},
		{Name: "archive away for 2 minutes, leader lost, recovery", placement: onDataHosts, archived: true, MaxGap: failoverGap, fault: archiveOutage},
		{Name: "power loss of the leader, JDBC", placement: onDataHosts, MaxGap: failoverGap, fault: losePrimaryWithJDBC},
		{Name: "power loss of the leader, PgBouncer", placement: onDataHosts, MaxGap: failoverGap, proxy: pgbouncer, fault: losePrimary},
		{Name: "1,000 clients return at once", placement: onDataHosts, settings: "{max_connections: 1100}", MaxGap: 60 * time.Second, fault: reconnectStorm(1000)},
		{Name: "power loss of the leader, on the Raft leader's host", placement: onServers, fresh: true, MaxGap: failoverGap, fault: losePrimaryAndRaftLeader},
		{Name: "isolation of the leader, on a server", placement: onServers, MaxGap: failoverGap, fault: isolatePrimary(hosts.BothWays)},
		{Name: "power loss of everything, instances on servers", placement: onServers, MaxGap: 60 * time.Second, fault: powerCycleAll},
		{Name: "loss of a whole data center, 5 instances", placement: anywhere, size: 5, MaxGap: failoverGap, fault: loseDataCenter},
		{Name: "loss of a whole data center, commits wait for others", placement: anywhere, size: 5, durability: acrossDataCenters, MaxGap: failoverGap, fault: loseDataCenter},
	}
}
