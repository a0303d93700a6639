package scenario

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/hosts"
)

// Limits for the write gap. They are far above the targets, so that only a broken cluster exceeds them.
const (
	steadyGap   = 3 * time.Second
	failoverGap = 20 * time.Second
)

// All returns the scenarios in execution order. Scenarios that can share a cluster are adjacent.
func All() []Scenario {
	return slices.Concat(
		scenarios,
		firewallScenarios(),
	)
}

var scenarios = []Scenario{
	{Name: "postmaster SIGKILL", fresh: true, MaxGap: failoverGap, fault: killPostmaster},
	{Name: "power loss of the primary", Short: true, MaxGap: failoverGap, fault: losePrimary},
	{Name: "power loss of the primary and the Raft leader", MaxGap: failoverGap, fault: losePrimaryAndRaftLeader},
	{Name: "isolation of the primary", MaxGap: failoverGap, fault: isolatePrimary(hosts.BothWays)},
	{Name: "repeated isolation of the same host", MaxGap: 8 * time.Second, fault: isolateTwice},
	{Name: "isolation of the primary, inbound only", MaxGap: failoverGap, fault: isolatePrimary(hosts.Incoming)},
	{Name: "isolation of the primary, outbound only", MaxGap: failoverGap, fault: isolatePrimary(hosts.Outgoing)},
	{Name: "primary partitioned from the servers", NoFailover: true, MaxGap: steadyGap, fault: cutFromServers},
	{Name: "primary partitioned from its standbys", MaxGap: failoverGap, fault: cutFromStandbys},
	{Name: "replication port blocked", MaxGap: failoverGap, fault: blockReplication},
	{Name: "freeze of the primary, 60 s", MaxGap: failoverGap, fault: freezePrimary},
	{
		Name: "freezes of the primary, 1 s", NoFailover: true, MaxGap: steadyGap, longWriteTimeout: true,
		fault: freezeRepeatedly(selectPrimary, time.Second, 3),
	},
	{
		Name: "freezes of the primary, 2 s", MaxGap: failoverGap,
		fault: freezeRepeatedly(selectPrimary, 2*time.Second, 3),
	},
	{
		Name: "freezes of the primary, 5 s", MaxGap: failoverGap,
		fault: freezeRepeatedly(selectPrimary, 5*time.Second, 2),
	},
	{
		Name: "freezes of the Raft leader, 1 s", NoFailover: true, MaxGap: steadyGap,
		fault: freezeRepeatedly(selectRaftLeader, time.Second, 5),
	},
	{
		Name: "freezes of the Raft leader, 2 s", NoFailover: true, MaxGap: steadyGap,
		fault: freezeRepeatedly(selectRaftLeader, 2*time.Second, 5),
	},
	{
		Name: "freezes of the Raft leader, 5 s", NoFailover: true, MaxGap: steadyGap,
		fault: freezeRepeatedly(selectRaftLeader, 5*time.Second, 5),
	},
	{
		Name: "freezes of all hosts, 1 s", NoFailover: true, MaxGap: time.Second + steadyGap,
		fault: freezeRepeatedly(selectAll, time.Second, 5),
	},
	{
		Name: "freezes of all hosts, 2 s", NoFailover: true, MaxGap: 2*time.Second + steadyGap,
		fault: freezeRepeatedly(selectAll, 2*time.Second, 5),
	},
	{
		Name: "freezes of all hosts, 5 s", NoFailover: true, MaxGap: 5*time.Second + steadyGap,
		fault: freezeRepeatedly(selectAll, 5*time.Second, 5),
	},
	{
		Name: "daemon SIGKILL", NoFailover: true, MaxGap: steadyGap,
		fault: disruptDaemon(8*time.Second, "pkill", "-KILL", "-x", "pgctl"),
	},
	{
		Name: "daemon SIGSTOP until the watchdog restarts it", NoFailover: true, MaxGap: steadyGap,
		fault: disruptDaemon(15*time.Second, "pkill", "-STOP", "-x", "pgctl"),
	},
	{
		Name: "daemon restart", NoFailover: true, MaxGap: steadyGap,
		fault: disruptDaemon(8*time.Second, "systemctl", "restart", "pgctl"),
	},
	{Name: "all daemons stopped, 60 s", NoFailover: true, MaxGap: steadyGap, fault: stopDaemons},
	{Name: "power loss of all servers, 20 s", NoFailover: true, MaxGap: steadyGap, fault: loseServers},
	{Name: "power loss of one standby", NoFailover: true, MaxGap: failoverGap, fault: loseStandbys(1)},
	{Name: "power loss of both standbys", NoFailover: true, MaxGap: failoverGap, fault: loseStandbys(2)},
	{Name: "power loss of two primaries in a row", MaxGap: failoverGap, fault: loseTwoPrimaries},
	{Name: "data disk of the primary full", MaxGap: failoverGap, fault: fillPrimaryDisk},
	{Name: "data disk of a standby full, 20 s", NoFailover: true, MaxGap: failoverGap, fault: fillDisks(selectStandby)},
	{Name: "disks of all servers full, 20 s", NoFailover: true, MaxGap: steadyGap, fault: fillDisks(selectServers)},
	{Name: "data disk of the primary stalled", MaxGap: failoverGap, fault: stallDisk},
	{Name: "data disk of the primary slow, 20 s", NoFailover: true, MaxGap: steadyGap, fault: slowDisk},
	{Name: "connections exhausted, 15 s", NoFailover: true, MaxGap: steadyGap, fault: exhaustConnections},
	{
		Name: "pg_authid locked, 10 s", NoFailover: true, MaxGap: 10*time.Second + steadyGap,
		fault: lockCatalog("pg_authid"),
	},
	{
		Name: "pg_class locked, 10 s", NoFailover: true, MaxGap: 10*time.Second + steadyGap,
		fault: lockCatalog("pg_class"),
	},
	{
		Name: "synchronous_standby_names cleared by ALTER SYSTEM", NoFailover: true, MaxGap: steadyGap,
		fault: clearSyncStandbyNames,
	},
	{
		Name: "tablespace directory missing on the standbys", NoFailover: true, MaxGap: failoverGap,
		fault: createTablespace,
	},
	{Name: "standby with a tablespace reinitialized", NoFailover: true, MaxGap: failoverGap, fault: reinitWithTablespace},
	{Name: "replay paused manually, primary lost", MaxGap: 8 * time.Second, fault: pauseReplay},
	{Name: "invalid maintenance requests", NoFailover: true, MaxGap: steadyGap, fault: sendInvalidRequests},
	{Name: "standby promoted with pg_ctl", NoFailover: true, MaxGap: failoverGap, fault: promoteManually},
	{Name: "synchronous commit waits cancelled, primary lost", MaxGap: failoverGap, fault: cancelCommits},
	{Name: "slot invalidated while its standby is down", NoFailover: true, MaxGap: failoverGap, fault: invalidateSlot},
	{Name: "packet loss, 5 %", MaxGap: failoverGap, fault: dropPackets(5)},
	{Name: "packet loss, 30 %", MaxGap: 60 * time.Second, fault: dropPackets(30)},
	{Name: "30 switchovers under load", MaxGap: failoverGap, fault: switchovers(30)},
	{Name: "power loss of all hosts", MaxGap: 60 * time.Second, fault: powerCycleAll},
	{
		Name: "power loss of all hosts in a long transaction, primary stays down", MaxGap: 60 * time.Second,
		fault: loseAllInTransaction,
	},
	{Name: "power loss of the primary, data centers 20 ms apart", MaxGap: failoverGap, fault: losePrimaryWithLatency},
	{Name: "clocks days apart, primary lost", MaxGap: 60 * time.Second, fault: skewClocks},
	{Name: "backend SIGKILL, repeated after the failover", fresh: true, MaxGap: failoverGap, fault: killBackendTwice},
	{
		Name: "replay blocked by queries, primary lost", settings: unlimitedReplayDelay, MaxGap: failoverGap,
		fault: blockReplay(0),
	},
	{
		Name: "replay backlog, primary lost", settings: unlimitedReplayDelay, MaxGap: 60 * time.Second,
		fault: blockReplay(2048),
	},
	{
		Name: "power loss of both standbys, strict", durability: strict, NoFailover: true, MaxGap: 60 * time.Second,
		fault: loseStandbysStrict,
	},
	{
		Name: "archive unavailable for 2 minutes, primary lost, recovery", MaxGap: failoverGap,
		fault: archiveOutage,
	},
	{Name: "switchovers, DNS name", MaxGap: failoverGap, proxy: viaDNS, fault: switchovers(3)},
	{Name: "power loss of the primary, DNS name", MaxGap: failoverGap, proxy: viaDNS, fault: losePrimary},
	{Name: "primary partitioned from all hosts, DNS name", MaxGap: failoverGap, proxy: viaDNS, fault: cutFromAllHosts},
	{Name: "loss of a data center, DNS name", MaxGap: failoverGap, proxy: viaDNS, fault: loseDataCenter},
	{Name: "switchovers, HAProxy", MaxGap: failoverGap, proxy: viaHAProxy, fault: switchovers(3)},
	{Name: "power loss of the primary, HAProxy", MaxGap: failoverGap, proxy: viaHAProxy, fault: losePrimary},
	throughPooler("pooler: switchover under pgbench", underPgbench(switchovers(1))),
	throughPooler("pooler: restart under pgbench", underPgbench(restartInPlace)),
	throughPooler("pooler: daemons killed during the pause", underPgbench(killDaemonsInPause)),
	throughPooler("pooler: power loss of the primary", losePrimaryBehindPooler),
	throughVIP("virtual IP: switchover", viaVIP, measureMove(switchovers(1))),
	throughVIP("virtual IP: power loss of the primary", viaVIP, measureMove(losePrimary)),
	throughVIP("virtual IP: power loss under six drivers", viaVIP, underDrivers(losePrimary)),
	throughVIP("virtual IP: daemon restarts", viaVIP, restartDaemonsUnderSessions),
	throughVIP("virtual IP: allowedSourceRanges", viaVIP, narrowSourceRanges),
	throughVIP("virtual IP: pooler stays put in a switchover", viaPoolerVIP, keepsPoolerVIP(underPgbench(switchovers(1)))),
	throughVIP("virtual IP: power loss of the pooler", viaPoolerVIP, losePoolerVIPHolder),
	throughVIP("virtual IP: disabled and enabled again", api.DSNRequest{}, reenableVirtualIPs),
	{
		Name: "1,000 clients reconnect at once", settings: "{max_connections: 1100}", MaxGap: 60 * time.Second,
		fault: reconnectStorm(1000),
	},
	{
		Name:      "power loss of the primary, on the Raft leader's host",
		placement: onServers, fresh: true, MaxGap: failoverGap, fault: losePrimaryAndRaftLeader,
	},
	{
		Name: "isolation of the primary, on a server", placement: onServers, MaxGap: failoverGap,
		fault: isolatePrimary(hosts.BothWays),
	},
	{
		Name: "power loss of all hosts, instances on servers", placement: onServers, MaxGap: 60 * time.Second,
		fault: powerCycleAll,
	},
	{
		Name: "loss of a data center, 5 instances", placement: anywhere, size: 5, MaxGap: failoverGap,
		fault: loseDataCenter,
	},
	{
		Name:      "loss of a data center, acrossDataCenters",
		placement: anywhere, size: 5, durability: acrossDataCenters, MaxGap: failoverGap, fault: loseDataCenter,
	},
}
