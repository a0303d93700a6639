package daemon

import (
	"context"
	"net/netip"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/features/poolers"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/pooler"
)

// newPoolers returns the manager of this host's poolers. They use the same credentials as its instances.
func (d *daemon) newPoolers(deps instance.Deps) *poolers.Manager {
	return &poolers.Manager{
		Name: d.config.Name, Address: d.config.Address, Store: d.store, CaughtUp: d.catchUp.done,
		Processes:  pooler.Host{RunDir: d.config.PoolerDir(), OSUser: d.config.PostgresUser, Units: deps.Units},
		LiveStatus: d.live.Instances, Passwords: d.secrets.Passwords, Version: d.versions.pgBouncerVersion,
		TLS: deps.TLS, Clock: clock.SinceBoot, RecordEvent: d.events.record, Log: d.log,
	}
}

// ownsNetwork reports whether the host with the given address may change the machine's interfaces. The hosts of a
// playground have loopback addresses and share the machine.
func ownsNetwork(address string) bool {
	addr, err := netip.ParseAddr(address)
	return err != nil || !addr.IsLoopback()
}

// reservePorts runs only where the gate does: under systemd, with nftables.
func (d *daemon) reservePorts(ctx context.Context) error {
	if d.gate == nil {
		return nil
	}
	select {
	case <-d.catchUp.done: // until then, the previous daemon's reservations are better than none
		return instance.ReservePorts(ctx, d.store, d.config.Name)
	case <-ctx.Done():
		return nil
	}
}

func (d *daemon) holdVirtualIPs(ctx context.Context) {
	if ownsNetwork(d.config.Address) {
		(&vip.Holder{Host: d.config.Name, Store: d.store, RecordEvent: d.events.record, Log: d.log}).Run(ctx)
	}
}

func (d *daemon) allocateVirtualIPs(ctx context.Context) error {
	allocator := vip.Allocator{
		Store: d.store, Peers: d.peers, HeartbeatAges: d.live.Hosts, LiveStatus: d.live.Instances, Log: d.log,
	}
	return allocator.Run(ctx)
}
