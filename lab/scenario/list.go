package scenario

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// Limits for the write gap. They are far above the targets, so that only a broken cluster exceeds them.
const (
	steadyGap   = 3 * time.Second
	failoverGap = 20 * time.Second
)

// Causes that several scenarios share.
var (
	primaryLost  = codes{"primary-unavailable", "primary-unresponsive"}
	standbysLost = codes{"commits-blocked"}
	// allLost includes the steps of a start, since the hosts return as part of the fault.
	allLost = codes{
		"quorum-lost", "primary-unavailable", "commits-blocked", "election-running", "election-blocked",
		"promotion-running", "primary-closed", "primary-unresponsive", "comparison-running",
	}
	// networkLost adds the diagnoses for a host whose probes or transfers are lost, while its heartbeats get through.
	networkLost = slices.Concat(allLost, codes{"hosts-partitioned", "link-faulty"})
)

// All returns all scenarios.
func All() []Scenario {
	return slices.Concat(
		ordinaryScenarios(),
		matrixScenarios(),
		budgetScenarios(),
		diskFaultScenarios(),
		diskUsageScenarios(),
		sixHostScenarios,
		scenarios,
		hangScenarios(),
		firewallScenarios(),
		linkScenarios(),
		latentScenarios(),
		impostorScenarios(),
		headroomScenarios(),
		waitingScenarios(),
		revertScenarios(),
	)
}

func (s Scenario) withoutFault() Scenario {
	s.faultless = true
	return s
}

var scenarios = []Scenario{
	{Name: "postmaster SIGKILL", fresh: true, MaxGap: failoverGap, causes: primaryLost, fault: killPostmaster},
	{Name: "power loss of the primary", Short: true, MaxGap: failoverGap, causes: primaryLost, fault: losePrimary},
	{
		Name: "power loss of the primary, on the Raft leader", victim: leadingPrimaryRole, MaxGap: failoverGap,
		causes: primaryLost, fault: losePrimary,
	},
	{
		Name: "isolation of the primary", MaxGap: failoverGap, causes: primaryLost,
		fault: isolatePrimary(hosts.BothWays),
	},
	{
		Name: "isolation of the primary, on the Raft leader", victim: leadingPrimaryRole, MaxGap: failoverGap,
		causes: primaryLost, fault: isolatePrimary(hosts.BothWays),
	},
	{Name: "repeated isolation of the same host", MaxGap: 8 * time.Second, causes: primaryLost, fault: isolateTwice},
	{
		Name: "isolation of the primary, inbound only", MaxGap: failoverGap, causes: primaryLost,
		fault: isolatePrimary(hosts.Incoming),
	},
	{
		Name: "isolation of the primary, outbound only", MaxGap: failoverGap, causes: primaryLost,
		fault: isolatePrimary(hosts.Outgoing),
	},
	{
		Name: "replication port blocked", MaxGap: failoverGap, causes: codes{"primary-port-unreachable"},
		fault: blockReplication,
	},
	{Name: "daemon ports of the primary blocked", NoFailover: true, MaxGap: steadyGap, fault: cutDaemon},
	{
		Name: "primary partitioned from all hosts", MaxGap: failoverGap,
		causes: codes{"primary-unavailable", "quorum-lost"}, fault: cutFromPeers,
	},
	{Name: "freeze of the primary, 60 s", MaxGap: failoverGap, causes: primaryLost, fault: freezePrimary},
	{
		Name: "freezes of the primary, 1 s", NoFailover: true, MaxGap: steadyGap, longWriteTimeout: true,
		fault: freezeRepeatedly(selectPrimary, time.Second, 3),
	},
	{
		Name: "freezes of the primary, 2 s", MaxGap: failoverGap, causes: primaryLost,
		fault: freezeRepeatedly(selectPrimary, 2*time.Second, 3),
	},
	{
		Name: "freezes of the primary, 5 s", MaxGap: failoverGap, causes: primaryLost,
		fault: freezeRepeatedly(selectPrimary, 5*time.Second, 2),
	},
	{
		Name: "freezes of the Raft leader, 1 s", NoFailover: true, MaxGap: steadyGap, victim: leadingStandbyRole,
		fault: freezeRepeatedly(selectLeadingStandby, time.Second, 5),
	},
	{
		Name: "freezes of the Raft leader, 2 s", NoFailover: true, MaxGap: steadyGap, victim: leadingStandbyRole,
		fault: freezeRepeatedly(selectLeadingStandby, 2*time.Second, 5),
	},
	{
		Name: "freezes of the Raft leader, 5 s", NoFailover: true, MaxGap: steadyGap, victim: leadingStandbyRole,
		fault: freezeRepeatedly(selectLeadingStandby, 5*time.Second, 5),
	},
	{
		Name: "freezes of all hosts, 1 s", NoFailover: true, MaxGap: time.Second + steadyGap, noQuorum: true,
		fault: freezeRepeatedly(selectAll, time.Second, 5),
	},
	{
		Name: "freezes of all hosts, 2 s", NoFailover: true, MaxGap: 2*time.Second + steadyGap, noQuorum: true,
		fault: freezeRepeatedly(selectAll, 2*time.Second, 5),
	},
	{
		Name: "freezes of all hosts, 5 s", NoFailover: true, MaxGap: 5*time.Second + steadyGap, noQuorum: true,
		fault: freezeRepeatedly(selectAll, 5*time.Second, 5),
	},
	{
		Name: "daemon SIGKILL", NoFailover: true, MaxGap: steadyGap,
		fault: disruptDaemon(8*time.Second, "pkill", "-KILL", "-x", "pgctl"),
	},
	{
		Name: "daemon SIGKILL, on the Raft leader", victim: leadingPrimaryRole, NoFailover: true, MaxGap: steadyGap,
		fault: disruptDaemon(8*time.Second, "pkill", "-KILL", "-x", "pgctl"),
	},
	{
		Name: "daemon SIGSTOP until the watchdog restarts it", NoFailover: true, MaxGap: steadyGap,
		fault: suspendDaemon,
	},
	{
		Name: "daemon restart", NoFailover: true, MaxGap: steadyGap,
		fault: disruptDaemon(8*time.Second, "systemctl", "restart", "pgctl"),
	},
	{Name: "all daemons stopped, 60 s", NoFailover: true, MaxGap: steadyGap, noQuorum: true, fault: stopDaemons},
	{
		Name: "power loss of one standby", NoFailover: true, MaxGap: failoverGap, victim: standbyRole,
		fault: loseHosts(selectVictim),
	},
	{
		Name: "power loss of one standby, on the Raft leader", victim: leadingStandbyRole, NoFailover: true,
		MaxGap: failoverGap, fault: loseHosts(selectVictim),
	},
	{
		Name: "power loss of both standbys and the quorum", NoFailover: true, MaxGap: 60 * time.Second,
		causes: codes{"quorum-lost", "commits-blocked"}, noQuorum: true, fault: loseQuorum,
	},
	{Name: "data disk of the primary slow, 20 s", NoFailover: true, MaxGap: steadyGap, fault: slowDisk},
	{
		Name: "data disk of the primary slow, 20 s, on the Raft leader", victim: leadingPrimaryRole,
		NoFailover: true, MaxGap: steadyGap, fault: slowDisk,
	},
	{
		Name: "connections exhausted, 15 s", NoFailover: true, MaxGap: steadyGap,
		causes: codes{"connections-exhausted"}, fault: exhaustConnections,
	},
	{
		Name: "pg_authid locked, 15 s", NoFailover: true, MaxGap: 15*time.Second + steadyGap,
		causes: codes{"catalog-locked"}, fault: lockCatalog("pg_authid"),
	},
	{
		Name: "pg_class locked, 15 s", NoFailover: true, MaxGap: 15*time.Second + steadyGap,
		causes: codes{"catalog-locked"}, fault: lockCatalog("pg_class"),
	},
	{
		Name: "synchronous_standby_names cleared by ALTER SYSTEM", NoFailover: true, MaxGap: steadyGap,
		fault: clearSyncStandbyNames,
	},
	{
		Name: "tablespace directory missing on the standbys", NoFailover: true, MaxGap: failoverGap,
		causes: standbysLost, fault: createTablespace,
	},
	{
		Name: "standby with a tablespace reinitialized", NoFailover: true, MaxGap: failoverGap,
		fault: reinitWithTablespace,
	},
	{Name: "replay paused manually, primary lost", MaxGap: 8 * time.Second, causes: primaryLost, fault: pauseReplay},
	{Name: "invalid maintenance requests", NoFailover: true, MaxGap: steadyGap, fault: sendInvalidRequests},
	{Name: "standby promoted with pg_ctl", NoFailover: true, MaxGap: failoverGap, fault: promoteManually},
	{
		Name: "synchronous commit waits cancelled, primary lost", MaxGap: failoverGap, causes: primaryLost,
		route: viaHostList, fault: cancelCommits,
	},
	{
		Name: "slot invalidated while its standby is down", NoFailover: true, MaxGap: failoverGap, heavy: true,
		victim: standbyRole, fault: invalidateSlot(expectCatchUpFromArchive),
	},
	{Name: "packet loss, 5 %", MaxGap: failoverGap, fault: dropPackets(5)},
	{Name: "packet loss, 30 %", MaxGap: 60 * time.Second, causes: networkLost, noQuorum: true, fault: dropPackets(30)},
	{Name: "power loss of all hosts", MaxGap: 60 * time.Second, causes: allLost, noQuorum: true, fault: powerCycleAll},
	{
		Name: "cold start without the primary's host", MaxGap: 30 * time.Second, causes: allLost, noQuorum: true,
		fault: startWithoutVictim,
	},
	{
		Name: "cold start without a standby's host", victim: standbyRole, MaxGap: 30 * time.Second, causes: allLost,
		noQuorum: true, fault: startWithoutVictim,
	},
	{
		Name: "second failover, as the first primary returns", MaxGap: 30 * time.Second, causes: allLost, noQuorum: true,
		fault: loseSuccessorEarly,
	},
	{
		Name: "power loss of all hosts in a long transaction, primary stays down", MaxGap: 60 * time.Second,
		causes: allLost, noQuorum: true, fault: loseAllInTransaction,
	},
	{
		Name: "clocks days apart, primary lost", MaxGap: 60 * time.Second, causes: allLost, noQuorum: true,
		fault: skewClocks,
	},
	{
		Name: "backend SIGKILL, repeated after the failover", fresh: true, MaxGap: failoverGap, causes: primaryLost,
		fault: killBackendTwice,
	},
	{
		Name: "replay blocked by queries, primary lost", settings: unlimitedReplayDelay, MaxGap: failoverGap,
		causes: primaryLost, fault: blockReplay(0),
	},
	{
		Name: "replay backlog, primary lost", settings: unlimitedReplayDelay, MaxGap: 60 * time.Second,
		causes: codes{"promotion-running"}, heavy: true, fault: blockReplay(2048),
	},
	{
		Name: "archive unavailable for 2 minutes, primary lost, recovery", MaxGap: failoverGap, causes: primaryLost,
		fault: archiveOutage,
	},
	{Name: "switchovers, DNS name", MaxGap: failoverGap, proxy: viaDNS, faultless: true, fault: switchovers(3)},
	{
		Name: "power loss of the primary, DNS name", MaxGap: failoverGap, proxy: viaDNS, causes: primaryLost,
		fault: losePrimary,
	},
	{
		Name: "primary partitioned from all hosts, DNS name", MaxGap: failoverGap, proxy: viaDNS,
		causes: primaryLost, fault: cutFromAllHosts,
	},
	{Name: "switchovers, HAProxy", MaxGap: failoverGap, proxy: viaHAProxy, faultless: true, fault: switchovers(3)},
	{
		Name: "power loss of the primary, HAProxy", MaxGap: failoverGap, proxy: viaHAProxy, causes: primaryLost,
		fault: losePrimary,
	},
	throughPooler("pooler: switchover under pgbench", underPgbench(switchovers(1))).withoutFault(),
	throughPooler("pooler: restart under pgbench", underPgbench(restartInPlace)),
	throughPooler("pooler: daemons killed during the pause", underPgbench(killDaemonsInPause)),
	throughPooler("pooler: power loss of the primary", losePrimaryBehindPooler),
	throughVIP("virtual IP: switchover", viaVIP, measureMove(switchovers(1))).withoutFault(),
	throughVIP("virtual IP: power loss of the primary", viaVIP, measureMove(losePrimary)),
	throughVIP("virtual IP: power loss under six drivers", viaVIP, underDrivers(losePrimary)),
	throughVIP("virtual IP: verify-full in a switchover", viaVIP, underVerifyingDrivers(switchovers(1))),
	throughVIP("virtual IP: verify-full through the pooler", viaPoolerVIP, underVerifyingDrivers(switchovers(1))),
	throughVIP("virtual IP: daemon restarts", viaVIP, restartDaemonsUnderSessions),
	throughVIP("virtual IP: allowedSourceRanges", viaVIP, narrowSourceRanges),
	throughVIP("virtual IP: pooler stays put in a switchover", viaPoolerVIP, keepsPoolerVIP(underPgbench(switchovers(1)))),
	throughVIP("virtual IP: power loss of the pooler", viaPoolerVIP, losePoolerVIPHolder),
	throughVIP("virtual IP: disabled and enabled again", viaHostList, reenableVirtualIPs),
	{
		Name: "1,000 clients reconnect at once", settings: "{max_connections: 1100}", MaxGap: 60 * time.Second,
		causes: codes{"primary-unavailable", "logins-slow"}, heavy: true, fault: reconnectStorm(1000),
	},
}

// sixHostScenarios need several data centers, or Raft servers that fail apart from the instances.
var sixHostScenarios = []Scenario{
	{
		Name: "six hosts: disks of two Raft leaders stall and die", NoFailover: true, MaxGap: steadyGap,
		placement: onDataHosts, fault: failDisksOfRaftLeaders,
	},
	{
		Name: "six hosts: power loss of the primary and the Raft leader", MaxGap: failoverGap, causes: primaryLost,
		placement: onDataHosts, fault: losePrimaryAndRaftLeader,
	},
	{
		Name: "six hosts: primary partitioned from the servers", NoFailover: true, MaxGap: steadyGap,
		placement: onDataHosts, fault: cutFromServers,
	},
	{
		Name: "six hosts: primary partitioned from its standbys", MaxGap: failoverGap,
		causes: slices.Concat(standbysLost, codes{"election-running", "promotion-running"}), placement: onDataHosts,
		fault: cutFromStandbys,
	},
	{
		Name: "six hosts: power loss of all servers, 20 s", NoFailover: true, MaxGap: steadyGap, noQuorum: true,
		placement: onDataHosts, fault: loseServers,
	},
	{
		Name: "six hosts: power loss of both standbys", NoFailover: true, MaxGap: 60 * time.Second,
		causes: standbysLost, placement: onDataHosts, fault: loseAllStandbys,
	},
	{
		Name: "six hosts: power loss of both standbys, strict: false", durability: noFloor, NoFailover: true,
		MaxGap: failoverGap, causes: standbysLost, placement: onDataHosts, fault: loseHosts(selectStandbys),
	},
	{
		Name: "six hosts: power loss of two primaries in a row", MaxGap: 60 * time.Second,
		causes: slices.Concat(primaryLost, codes{"promotion-running"}), placement: onDataHosts, fault: loseTwoPrimaries,
	},
	{
		Name: "six hosts: slot invalidated, and no archive", NoFailover: true, MaxGap: failoverGap, heavy: true,
		placement: onDataHosts, victim: standbyRole, fault: invalidateSlot(expectReinitialization),
	},
	{
		Name: "six hosts: disks of all servers full, 20 s", NoFailover: true, MaxGap: steadyGap, noQuorum: true,
		placement: onDataHosts, fault: fillServerDisks,
	},
	{
		Name: "six hosts: power loss of the primary, data centers 20 ms apart", MaxGap: failoverGap,
		causes: primaryLost, placement: onDataHosts, fault: losePrimaryWithLatency,
	},
	{
		Name: "six hosts: power loss of both standbys, strict", durability: strict, NoFailover: true,
		MaxGap: 60 * time.Second, causes: standbysLost, placement: onDataHosts, fault: loseAllStandbys,
	},
	{
		Name: "six hosts: loss of a data center, DNS name", MaxGap: failoverGap, proxy: viaDNS, causes: primaryLost,
		placement: onDataHosts, fault: loseDataCenter,
	},
	{
		Name: "six hosts: loss of a data center, 5 instances", placement: anywhere, size: 5, MaxGap: failoverGap,
		causes: primaryLost, fault: loseDataCenter,
	},
	{
		Name: "six hosts: loss of a data center, acrossDataCenters", placement: anywhere, size: 5,
		durability: acrossDataCenters, MaxGap: failoverGap, causes: primaryLost, fault: loseDataCenter,
	},
}
