package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

const (
	// holdTime is the duration of faults that must not cause a failover. It is longer than pgctl takes to
	// replace a primary or to close a partitioned one.
	holdTime = 6 * time.Second
	// standbyRemovalTime is long enough for a lost standby to be removed from the sync rule.
	standbyRemovalTime = 3 * time.Second
)

// An injector starts a fault and returns once it is in effect.
type injector func(context.Context, *bench, topology) error

// fault is a failure that may interrupt writes. bench.heal ends it.
type fault struct {
	name        string
	title       string
	inject      injector
	duration    time.Duration // fixed duration; 0 means until writes resume
	target      target
	needsNewLab bool // pgctl handles a repeat within ten minutes differently, so each run needs a new lab
}

// target is the limit for pgctl's write gap.
type target struct {
	median, worst time.Duration
	noFailover    bool // the fault must not cause a failover
}

const ms = time.Millisecond

var (
	hostLossTarget = target{median: 1700 * ms, worst: 4000 * ms}
	freezeTarget   = target{median: 1100 * ms, worst: 1500 * ms, noFailover: true}
	steadyTarget   = target{median: 100 * ms, worst: 500 * ms, noFailover: true}
)

// topology holds the roles of the hosts before a fault.
type topology struct {
	primary         hosts.Host
	data            string     // shell glob for the primary's data directory
	consensusLeader hosts.Host // Raft leader, etcd leader or monitor

	servers, standbys []hosts.Host
}

var faults = []fault{
	{
		name: "postmaster", title: "postmaster SIGKILL", inject: killPostmaster, needsNewLab: true,
		target: target{median: 600 * ms, worst: 2000 * ms},
	},
	{name: "power", title: "power loss of the primary", inject: powerOffPrimary, target: hostLossTarget},
	{name: "isolation", title: "isolation of the primary", inject: isolate, target: hostLossTarget},
	{name: "freeze", title: "freeze of the primary's host", inject: freeze, target: hostLossTarget},
	{
		name: "both", title: "power loss of primary and consensus leader", inject: powerOffBoth,
		target: target{median: 3000 * ms, worst: 6000 * ms},
	},
	{
		name: "switchover", title: "planned switchover", inject: switchOver,
		target: target{median: 200 * ms, worst: 600 * ms},
	},
	{
		name: "standby", title: "one of two standbys lost", inject: loseStandby, needsNewLab: true,
		duration: standbyRemovalTime, target: target{median: 100 * ms, worst: 4000 * ms, noFailover: true},
	},
	{
		name: "last-standby", title: "the only standby lost", inject: loseLastStandby, needsNewLab: true,
		target: target{median: 2200 * ms, worst: 4000 * ms, noFailover: true},
	},
	{
		name: "daemon-killed", title: "daemon killed", inject: signalDaemon("KILL"), duration: standbyRemovalTime,
		target: steadyTarget,
	},
	{name: "daemon-hung", title: "daemon hung", inject: hangDaemon, target: steadyTarget},
	{
		name: "daemon-restarted", title: "daemon restarted", inject: restartDaemon, duration: standbyRemovalTime,
		target: steadyTarget,
	},
	{name: "servers", title: "all servers isolated", inject: isolateServers, duration: holdTime, target: steadyTarget},
	{
		name: "cut", title: "primary partitioned from the servers", inject: cutFromServers, duration: holdTime,
		target: steadyTarget,
	},
	{
		name: "stun", title: "1 s freeze of the primary's host, packets queued",
		inject: freezeBriefly((*hosts.Lab).Suspend), target: freezeTarget,
	},
	{
		name: "stun-lossy", title: "1 s freeze of the primary's host, packets dropped",
		inject: freezeBriefly((*hosts.Lab).Freeze), target: freezeTarget,
	},
}

func faultNames() []string {
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// killPostmaster kills the primary's postmaster, as the OOM killer would.
func killPostmaster(ctx context.Context, b *bench, s topology) error {
	return b.exec(ctx, s.primary, "sh", "-c", "kill -KILL $(head -n 1 "+s.data+"/postmaster.pid)")
}

func (b *bench) exec(ctx context.Context, h hosts.Host, args ...string) error {
	if out, err := b.lab.Exec(ctx, h, args...); err != nil {
		return fmt.Errorf("%s: %v: %w: %s", h.Name, args, err, out)
	}
	return nil
}

func powerOffPrimary(ctx context.Context, b *bench, s topology) error {
	return b.lab.Kill(ctx, s.primary)
}

func isolate(ctx context.Context, b *bench, s topology) error {
	return b.lab.Isolate(ctx, s.primary, hosts.BothWays)
}

func freeze(ctx context.Context, b *bench, s topology) error { return b.lab.Freeze(ctx, s.primary) }

// powerOffBoth powers off the primary and the consensus leader, which may share a host.
func powerOffBoth(ctx context.Context, b *bench, s topology) error {
	both := slices.CompactFunc([]hosts.Host{s.primary, s.consensusLeader}, func(x, y hosts.Host) bool {
		return x.Name == y.Name
	})
	ended := make(chan error)
	for _, h := range both {
		go func() { ended <- b.lab.Kill(ctx, h) }()
	}

	var failures []error
	for range both {
		failures = append(failures, <-ended)
	}
	return errors.Join(failures...)
}

// switchOver requests a switchover and waits until the primary has moved.
func switchOver(ctx context.Context, b *bench, s topology) error {
	if err := b.system.switchover(ctx, s.primary); err != nil {
		return err
	}

	return harness.Poll(ctx, b.timeout, "the primary to move", func(ctx context.Context) error {
		now, _, err := b.system.primary(ctx)
		if err == nil && now.Name == s.primary.Name {
			err = errors.New("the primary is still on " + now.Name)
		}
		return err
	})
}

func loseStandby(ctx context.Context, b *bench, s topology) error {
	return b.lab.Kill(ctx, s.standbys[0])
}

// loseLastStandby powers off one standby, and the other once commits depend on it alone.
func loseLastStandby(ctx context.Context, b *bench, s topology) error {
	return errors.Join(loseStandby(ctx, b, s), harness.Sleep(ctx, standbyRemovalTime), b.lab.Kill(ctx, s.standbys[1]))
}

// signalDaemon sends a signal to the daemon that manages the primary.
func signalDaemon(signal string) injector {
	return func(ctx context.Context, b *bench, s topology) error {
		return b.exec(ctx, s.primary, "systemctl", "kill", "--kill-whom=main", "--signal="+signal, b.system.unit())
	}
}

func hangDaemon(ctx context.Context, b *bench, s topology) error {
	return errors.Join(signalDaemon("STOP")(ctx, b, s), harness.Sleep(ctx, holdTime), signalDaemon("CONT")(ctx, b, s))
}

func restartDaemon(ctx context.Context, b *bench, s topology) error {
	return b.exec(ctx, s.primary, "systemctl", "restart", b.system.unit())
}

func isolateServers(ctx context.Context, b *bench, s topology) (err error) {
	for _, h := range s.servers {
		err = errors.Join(err, b.lab.Isolate(ctx, h, hosts.BothWays))
	}
	return err
}

func cutFromServers(ctx context.Context, b *bench, s topology) error {
	return b.lab.Cut(ctx, s.primary, s.servers, hosts.BothWays, hosts.Ports{})
}

// freezeBriefly stops the primary's host for one second, including the time that stop takes.
func freezeBriefly(stop func(*hosts.Lab, context.Context, hosts.Host) error) injector {
	return func(ctx context.Context, b *bench, s topology) error {
		end := time.Now().Add(time.Second)
		return errors.Join(stop(b.lab, ctx, s.primary), harness.Sleep(ctx, time.Until(end)), b.lab.Thaw(ctx, s.primary))
	}
}
