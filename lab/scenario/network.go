package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

func isolatePrimary(direction hosts.Direction) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.Lab.Isolate(ctx, r.primaryHost(), direction); err != nil {
			return err
		}
		if err := r.waitForWrites(ctx); err != nil {
			return err
		}
		if err := harness.Sleep(ctx, 10*time.Second); err != nil || direction != hosts.BothWays {
			return err
		}
		return r.verifyClosed(ctx, r.before.primary)
	}
}

// verifyClosed checks that an isolated former primary has closed itself to clients.
func (r *run) verifyClosed(ctx context.Context, m member) error {
	const open = `grep -Eq '"open": *true' /var/lib/pgctl/instances/"$0"/"$1"/runtime.json && echo open || echo closed`
	out, err := r.Lab.Exec(ctx, m.host, "sh", "-c", open, m.name, string(m.incarnation))
	if err == nil && strings.TrimSpace(out) != "closed" {
		err = fmt.Errorf("%s is still %s after ten seconds of isolation", m.name, strings.TrimSpace(out))
	}
	return err
}

// isolateTwice isolates the same host twice. The first failure must not slow down detection of the second.
func isolateTwice(ctx context.Context, r *run) error {
	host := r.primaryHost()
	if err := isolatePrimary(hosts.BothWays)(ctx, r); err != nil {
		return err
	}
	err := errors.Join(r.Lab.Heal(ctx), r.WaitHealthy(ctx), r.switchoverToHost(ctx, host), r.waitForWrites(ctx))
	if err != nil {
		return err
	}
	return isolatePrimary(hosts.BothWays)(ctx, r)
}

// cutFromServers partitions the primary from the Raft servers. Standbys and clients can still reach it.
func cutFromServers(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.primaryHost(), r.servers(), hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	return harness.Sleep(ctx, 20*time.Second)
}

// cutDaemon blocks the ports of pgctl, but not those of PostgreSQL, between the primary's host and the others.
func cutDaemon(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.primaryHost(), r.Lab.Hosts(), hosts.BothWays, hosts.DaemonPorts); err != nil {
		return err
	}
	return harness.Sleep(ctx, 20*time.Second)
}

// cutFromPeers partitions the primary's host from all others, but not from the clients. It must give up the virtual IP.
func cutFromPeers(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.primaryHost(), r.Lab.Hosts(), hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	return errors.Join(hold(ctx), r.waitForWrites(ctx), r.verifyVirtualIP(ctx))
}

// cutFromStandbys partitions the primary from its standbys. Raft servers and clients can still reach it.
func cutFromStandbys(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.primaryHost(), r.standbyHosts(), hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	return harness.Sleep(ctx, 10*time.Second)
}

// blockReplication blocks WAL streaming but not heartbeats.
func blockReplication(ctx context.Context, r *run) error {
	port := uint16(r.before.detail.Cluster.Status.Port)
	ports := hosts.Ports{First: port, Last: port}
	if err := r.Lab.Cut(ctx, r.primaryHost(), r.standbyHosts(), hosts.BothWays, ports); err != nil {
		return err
	}
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	return harness.Sleep(ctx, 10*time.Second)
}

// dropPackets drops a percentage of the packets between hosts for 30 seconds.
func dropPackets(percent int) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.Lab.DropLocalPackets(ctx, percent); err != nil {
			return err
		}
		return harness.Sleep(ctx, 30*time.Second)
	}
}
