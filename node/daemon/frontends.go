package daemon

import (
	"net/netip"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/features/poolers"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/pooler"
)

// newPoolers returns the manager of this host's poolers. They use the same credentials as its instances.
func (d *daemon) newPoolers(deps instance.Deps) *poolers.Manager {
	return &poolers.Manager{
		Name: d.config.Name, Address: d.config.Address, Store: d.store, CaughtUp: d.catchUp.done,
		Processes:  pooler.Host{RunDir: d.config.PoolerDir(), OSUser: d.config.PostgresUser, Units: deps.Units},
		LiveStatus: d.live.Instances, Passwords: d.secrets.Passwords, Version: d.versions.pgBouncerVersion,
		TLS: deps.TLS, Clock: clock.SinceBoot, Log: d.log,
	}
}

// ownsNetwork reports whether the host with the given address may change the machine's interfaces. The hosts of a
// playground have loopback addresses and share the machine.
func ownsNetwork(address string) bool {
	addr, err := netip.ParseAddr(address)
	return err != nil || !addr.IsLoopback()
}

// networkServices lists the services that manage virtual IPs and ports.
func (d *daemon) networkServices() []service.Service {
	allocator := &vip.Allocator{Store: d.store, Peers: d.peers, HeartbeatAges: d.live.Hosts, LiveStatus: d.live.Instances}
	services := []service.Service{d.onLeader(allocator.Allocation()), d.onLeader(allocator.Assignment())}
	if ownsNetwork(d.config.Address) {
		holder := &vip.Holder{Host: d.config.Name, Store: d.store, RecordEvent: d.events.record, Log: d.log}
		services = append(services, d.onHost(holder.Controller()))
	}
	if d.gate != nil { // under systemd, with nftables
		services = append(services, d.onHost(instance.PortReservations(d.store, d.config.Name)))
	}
	return services
}
