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
	unmoved = 6 * time.Second
	// standbyRemovalTime is long enough for a lost standby to be removed from the sync rule.
	leftOut = 3 * time.Second
)

// fault is a failure that may interrupt writes. inject returns once it is in effect; bench.heal ends it.
type fault struct {
	name    string
	title   string
	strike  func(context.Context, *bench, situation) error
	lasts   time.Duration // fixed duration; 0 means until writes resume
	aim     aim
	counted bool // pgctl handles a repeat within ten minutes differently, so each run needs a new lab
}

// target is the limit for pgctl's write gap.
type aim struct {
	median, worst time.Duration
	stays         bool // the fault must not cause a failover
}

const ms = time.Millisecond

var (
	silence = aim{median: 1700 * ms, worst: 4000 * ms}
	stunned = aim{median: 1100 * ms, worst: 1500 * ms, stays: true}
	calm    = aim{median: 100 * ms, worst: 500 * ms, stays: true}
)

// topology holds the roles of the hosts before a fault.
type situation struct {
	leader hosts.Host
	data   string     // shell glob for the primary's data directory
	store  hosts.Host // Raft leader, etcd leader or monitor

	servers, standbys []hosts.Host
}

var faults = []fault{
	{name: "postmaster", title: "postmaster SIGKILL", strike: killPostmaster, counted: true, aim: aim{median: 600 * ms, worst: 2000 * ms}},
	{name: "power", title: "power loss of the primary", strike: cutPower, aim: silence},
	{name: "isolation", title: "isolation of the primary", strike: isolate, aim: silence},
	{name: "freeze", title: "freeze of the primary's host", strike: freeze, aim: silence},
	{name: "both", title: "power loss of primary and consensus leader", strike: cutBoth, aim: aim{median: 3000 * ms, worst: 6000 * ms}},
	{name: "switchover", title: "planned switchover", strike: switchOver, aim: aim{median: 200 * ms, worst: 600 * ms}},
	{name: "standby", title: "one of two standbys lost", strike: loseStandby, counted: true, lasts: leftOut, aim: aim{median: 100 * ms, worst: 4000 * ms, stays: true}},
	{name: "last-standby", title: "the only standby lost", strike: loseLastStandby, counted: true, aim: aim{median: 2200 * ms, worst: 4000 * ms, stays: true}},
	{name: "daemon-killed", title: "daemon killed", strike: signalDaemon("KILL"), lasts: leftOut, aim: calm},
	{name: "daemon-hung", title: "daemon hung", strike: hangDaemon, aim: calm},
	{name: "daemon-restarted", title: "daemon restarted", strike: restartDaemon, lasts: leftOut, aim: calm},
	{name: "servers", title: "all servers isolated", strike: isolateServers, lasts: unmoved, aim: calm},
	{name: "cut", title: "primary partitioned from the servers", strike: cutFromServers, lasts: unmoved, aim: calm},
	{name: "stun", title: "1 s freeze of the primary's host, packets queued", strike: stun((*hosts.Lab).Suspend), aim: stunned},
	{name: "stun-lossy", title: "1 s freeze of the primary's host, packets dropped", strike: stun((*hosts.Lab).Freeze), aim: stunned},
}

func faultNames() []string {
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// killPostmaster kills the primary's postmaster, as the OOM killer would.
func killPostmaster(ctx context.Context, b *bench, s situation) error {
	return b.exec(ctx, s.leader, "sh", "-c", "kill -KILL $(head -n 1 "+s.data+"/postmaster.pid)")
}

func (b *bench) exec(ctx context.Context, h hosts.Host, args ...string) error {
	if out, err := b.lab.Exec(ctx, h, args...); err != nil {
		return fmt.Errorf("%s: %v: %w: %s", h.Name, args, err, out)
	}
	return nil
}

func cutPower(ctx context.Context, b *bench, s situation) error { return b.lab.Kill(ctx, s.leader) }

func isolate(ctx context.Context, b *bench, s situation) error {
	return b.lab.Isolate(ctx, s.leader, hosts.BothWays)
}

func freeze(ctx context.Context, b *bench, s situation) error { return b.lab.Freeze(ctx, s.leader) }

// powerOffBoth powers off the primary and the consensus leader, which may share a host.
func cutBoth(ctx context.Context, b *bench, s situation) error {
	both := slices.CompactFunc([]hosts.Host{s.leader, s.store}, func(x, y hosts.Host) bool { return x.Name == y.Name })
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
func switchOver(ctx context.Context, b *bench, s situation) error {
	if err := b.system.switchover(ctx, s.leader); err != nil {
		return err
	}
	return harness.Poll(ctx, b.patience, "the primary to move", func(ctx context.Context) error {
		now, _, err := b.system.leader(ctx)
		if err == nil && now.Name == s.leader.Name {
			err = errors.New("the primary is still on " + now.Name)
		}
		return err
	})
}

func loseStandby(ctx context.Context, b *bench, s situation) error {
	return b.lab.Kill(ctx, s.standbys[0])
}

// loseLastStandby powers off one standby, and the other once commits depend on it alone.
func loseLastStandby(ctx context.Context, b *bench, s situation) error {
	return errors.Join(loseStandby(ctx, b, s), harness.Sleep(ctx, leftOut), b.lab.Kill(ctx, s.standbys[1]))
}

// signalDaemon sends a signal to the daemon that manages the primary.
func signalDaemon(signal string) func(context.Context, *bench, situation) error {
	return func(ctx context.Context, b *bench, s situation) error {
		return b.exec(ctx, s.leader, "systemctl", "kill", "--kill-whom=main", "--signal="+signal, b.system.unit())
	}
}

func hangDaemon(ctx context.Context, b *bench, s situation) error {
	return errors.Join(signalDaemon("STOP")(ctx, b, s), harness.Sleep(ctx, unmoved), signalDaemon("CONT")(ctx, b, s))
}

func restartDaemon(ctx context.Context, b *bench, s situation) error {
	return b.exec(ctx, s.leader, "systemctl", "restart", b.system.unit())
}

func isolateServers(ctx context.Context, b *bench, s situation) (err error) {
	for _, h := range s.servers {
		err = errors.Join(err, b.lab.Isolate(ctx, h, hosts.BothWays))
	}
	return err
}

func cutFromServers(ctx context.Context, b *bench, s situation) error {
	return b.lab.Cut(ctx, s.leader, s.servers, hosts.BothWays, hosts.Ports{})
}

// freezeBriefly stops the primary's host for one second, including the time that stop takes.
func stun(stop func(*hosts.Lab, context.Context, hosts.Host) error) func(context.Context, *bench, situation) error {
	return func(ctx context.Context, b *bench, s situation) error {
		end := time.Now().Add(time.Second)
		return errors.Join(stop(b.lab, ctx, s.leader), harness.Sleep(ctx, time.Until(end)), b.lab.Thaw(ctx, s.leader))
	}
}
