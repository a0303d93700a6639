package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

const (
	// unmoved is for how long a fault lasts that must not move the leader: longer than pgctl takes to replace one, or
	// to close one that is cut off. The scenarios of lab/scenario hold such faults for up to a minute.
	unmoved = 6 * time.Second
	// leftOut is a time after which commits do not wait for a lost standby any more.
	leftOut = 3 * time.Second
)

// fault is something that interrupts writes. strike returns when it is in force; it is ended by all hosts
// being healed and given power again, once writes are back.
type fault struct {
	name    string
	title   string
	strike  func(context.Context, *bench, situation) error
	lasts   time.Duration // at least so long, though writes are back, and no longer, though they are not; 0: until they are
	aim     aim
	counted bool // by pgctl, for ten minutes: a second crash is restarted in place, a standby comes back later
}

// aim is what pgctl's write gap must not exceed.
type aim struct {
	median, worst time.Duration
	stays         bool // nor may its leader move
}

const ms = time.Millisecond

var (
	silence = aim{median: 1700 * ms, worst: 4000 * ms}
	stunned = aim{median: 1100 * ms, worst: 1500 * ms, stays: true}
	calm    = aim{median: 100 * ms, worst: 500 * ms, stays: true}
)

// situation is where things are when a fault strikes.
type situation struct {
	leader hosts.Host
	data   string     // the leader's data directory, as a shell's pattern
	store  hosts.Host // who leads the consensus, or is the monitor

	servers, standbys []hosts.Host
}

var faults = []fault{
	{name: "postmaster", title: "postmaster SIGKILL", strike: killPostmaster, counted: true, aim: aim{median: 600 * ms, worst: 2000 * ms}},
	{name: "power", title: "power loss of the leader", strike: cutPower, aim: silence},
	{name: "isolation", title: "isolation of the leader", strike: isolate, aim: silence},
	{name: "freeze", title: "freeze of the leader's host", strike: freeze, aim: silence},
	{name: "both", title: "power loss of leader and consensus leader", strike: cutBoth, aim: aim{median: 3000 * ms, worst: 6000 * ms}},
	{name: "switchover", title: "planned switchover", strike: switchOver, aim: aim{median: 200 * ms, worst: 600 * ms}},
	{name: "standby", title: "one of two standbys lost", strike: loseStandby, counted: true, lasts: leftOut, aim: aim{median: 100 * ms, worst: 4000 * ms, stays: true}},
	{name: "last-standby", title: "the only standby lost", strike: loseLastStandby, counted: true, aim: aim{median: 2200 * ms, worst: 4000 * ms, stays: true}},
	{name: "daemon-killed", title: "daemon killed", strike: signalDaemon("KILL"), lasts: leftOut, aim: calm},
	{name: "daemon-hung", title: "daemon hung", strike: hangDaemon, aim: calm},
	{name: "daemon-restarted", title: "daemon restarted", strike: restartDaemon, lasts: leftOut, aim: calm},
	{name: "servers", title: "all servers away", strike: isolateServers, lasts: unmoved, aim: calm},
	{name: "cut", title: "leader cut from the servers only", strike: cutFromServers, lasts: unmoved, aim: calm},
	{name: "stun", title: "stun of the leader's host, 1 s, packets wait", strike: stun((*hosts.Lab).Suspend), aim: stunned},
	{name: "stun-lossy", title: "stun of the leader's host, 1 s, packets are lost", strike: stun((*hosts.Lab).Freeze), aim: stunned},
}

func faultNames() []string {
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// killPostmaster ends the leader's Postgres, as the kernel's out-of-memory killer would.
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

// cutBoth takes the power of two hosts, or of one that is both.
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

// switchOver lets somebody else lead, and returns when somebody does.
func switchOver(ctx context.Context, b *bench, s situation) error {
	if err := b.system.switchover(ctx, s.leader); err != nil {
		return err
	}
	return eventually(ctx, b.patience, "another host leads", func(ctx context.Context) error {
		now, _, err := b.system.leader(ctx)
		if err == nil && now.Name == s.leader.Name {
			err = errors.New("it is still " + now.Name)
		}
		return err
	})
}

func loseStandby(ctx context.Context, b *bench, s situation) error {
	return b.lab.Kill(ctx, s.standbys[0])
}

// loseLastStandby takes one standby, and the other when commits wait for that alone.
func loseLastStandby(ctx context.Context, b *bench, s situation) error {
	return errors.Join(loseStandby(ctx, b, s), scenario.Hold(ctx, leftOut), b.lab.Kill(ctx, s.standbys[1]))
}

// signalDaemon sends a signal to what looks after the leader's Postgres.
func signalDaemon(signal string) func(context.Context, *bench, situation) error {
	return func(ctx context.Context, b *bench, s situation) error {
		return b.exec(ctx, s.leader, "systemctl", "kill", "--kill-whom=main", "--signal="+signal, b.system.unit())
	}
}

func hangDaemon(ctx context.Context, b *bench, s situation) error {
	return errors.Join(signalDaemon("STOP")(ctx, b, s), scenario.Hold(ctx, unmoved), signalDaemon("CONT")(ctx, b, s))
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

// stun lets the leader's host stand still for a second, what freezing takes included.
func stun(stop func(*hosts.Lab, context.Context, hosts.Host) error) func(context.Context, *bench, situation) error {
	return func(ctx context.Context, b *bench, s situation) error {
		end := time.Now().Add(time.Second)
		return errors.Join(stop(b.lab, ctx, s.leader), scenario.Hold(ctx, time.Until(end)), b.lab.Thaw(ctx, s.leader))
	}
}
