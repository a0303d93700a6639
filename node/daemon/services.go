package daemon

import (
	"context"
	"maps"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/system/systemd"
)

// services lists the background tasks of the core. They start concurrently, after all components are open.
func (d *daemon) services() []service.Service {
	renewer := &identity.Renewer{
		Identity:    d.identity,
		Files:       d.config.TLS,
		Servers:     d.servers,
		RecordEvent: d.events.record,
		Log:         d.log,
		Store:       d.store,
		OnRenewed:   d.versions.notify,
	}
	rotator := &identity.KeyRotator{Host: d.config.Name, Store: d.store, HostStatus: d.live.Hosts}
	failover := func(ctx context.Context) { d.node.Run(ctx, d.heartbeats, d.opener.open) }
	saveSeeds := func(ctx context.Context) { d.locator.SaveSeeds(ctx, d.store) }
	recordPeerErrors := func(ctx context.Context) { d.peerErrors.run(ctx, d.store.IsLeader, d.events.record) }
	recordDeparture := func(context.Context) { d.events.recordDeparture(d.config.Name, d.retiredRaftDir) }

	services := []service.Service{
		// Failover and fencing depend on these.
		{Name: "failover", Critical: true, Run: service.Loop(failover)},
		{Name: "connection-gate", Critical: true, Run: service.Loop(d.gate.Run)},
		{Name: "stop-unassigned", Critical: true, Run: service.Loop(d.janitor.StopUnassigned)},
		{Name: "catch-up", Critical: true, Run: service.Loop(d.catchUp.run)},

		// Host controllers. The first starts before the local state has caught up.
		d.controllers.Service(d.registrar().Controller()),
		d.onHost(d.janitor.PurgeController()),
		d.onHost(d.hostKeys.Controller(d.store, d.heartbeats)),
		d.onHost(d.secretKeys.Controller()),
		d.onHost(renewer.Controller()),
		d.onHost(d.instanceTLS.Controller()),
		d.onHost(d.instanceTLS.CustomController()),

		// Leader controllers.
		d.onLeader(rotator.Controller()),
		d.onLeader(d.secretKeys.Reencrypter()),
		d.onLeader(membership.DuplicateReporter(d.store, d.heartbeats)),

		// Host services.
		{Name: "postgres-versions", Run: service.Loop(d.versions.run)},
		{Name: "server-addresses", Run: d.catchUp.then(service.Loop(saveSeeds))},
		{Name: "certificate-recording", Run: service.Loop(d.verifier.RecordCertificates)},
		{Name: "peer-errors", Run: service.Loop(recordPeerErrors)},
		{Name: "departure-event", Run: d.catchUp.then(service.Loop(recordDeparture))},
		{Name: "sampler", Run: d.sampler.Run},
		{Name: "gc-tuning", Run: d.catchUp.then(service.Loop(tuneGC))},
	}
	if systemd.IsService() {
		services = append(services, d.onHost(d.portReservations()))
	}
	return services
}

// portReservations returns the controller that keeps the OS users of clusters from each other's ports.
func (d *daemon) portReservations() service.Controller {
	ports := instance.PortReservations{
		Store:       d.store,
		Host:        d.config.Name,
		Daemon:      d.config.Listen.Ports(),
		HasNFTables: d.gate != nil,
		Log:         d.log,
	}
	return ports.Controller()
}

// onHost runs a controller on this host, once the local state has caught up.
func (d *daemon) onHost(c service.Controller) service.Service {
	s := d.controllers.Service(c)
	s.Run = d.catchUp.then(s.Run)
	return s
}

// onLeader runs a controller while this host is the Raft leader.
func (d *daemon) onLeader(c service.Controller) service.Service {
	return service.WhileLeader(d.store, d.onHost(c))
}

// peerMethods lists the RPCs that other daemons can call.
func (d *daemon) peerMethods() map[string]peer.Method {
	methods := d.node.Methods()
	maps.Copy(methods, d.group.Methods())
	maps.Copy(methods, backend.Methods(d.backendDeps(), d.live))
	maps.Copy(methods, d.instanceTLS.Methods())

	if d.config.Cluster.Server { // these need the secret key
		maps.Copy(methods, d.secrets.Methods())
		maps.Copy(methods, d.namedSecrets.Methods())
		maps.Copy(methods, d.keyring.Methods())
		methods[identity.MethodSecretKeys] = peer.Handle(peer.ServersOnly, d.secretKeys.Exchange)
		maps.Copy(methods, identity.Issuer{Store: d.store}.Methods())
	}
	return feature.Join(feature.Feature{Methods: methods}, d.features).Methods // no feature can replace a core method
}

func (d *daemon) registrar() *membership.Registrar {
	return &membership.Registrar{
		Config:           d.config,
		Version:          d.version,
		Store:            d.store,
		Log:              d.log,
		RecordEvent:      d.events.record,
		Inventory:        d.versions.describe,
		InventoryChanged: d.versions.changed,
		ReadyPools:       d.features.Hooks.ReadyPools,
		SyncKeys:         d.keyring.Sync,
		Credentials: func(h *model.Host) {
			h.HeartbeatKey = d.hostKeys.Own.PublicKey().Bytes()
			h.Issuer = pki.IssuerID(d.identity.Leaf())
			h.CertificateExpiry = pki.ExpiryOf(d.identity.Leaf())
		},
		Certificate: func() string { return pki.Fingerprints(d.identity.Leaf())[0] },
		Capacity:    d.features.Hooks.Capacity,
	}
}
