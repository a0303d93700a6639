package daemon

import (
	"context"
	"maps"
	"path/filepath"

	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/features/advice"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/features/copies"
	"github.com/pgctl/pgctl/node/features/healing"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/logs"
	"github.com/pgctl/pgctl/node/features/upgrades"
	"github.com/pgctl/pgctl/node/features/webhooks"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/node/standby"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// services lists the daemon's background tasks. They start concurrently, after all components are open.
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
	exporter := &logs.Exporter{
		Reader:      d.logs,
		DataDir:     d.config.DataDir,
		ConfigDir:   filepath.Dir(d.config.Path),
		RecordEvent: d.events.record,
	}
	failover := func(ctx context.Context) { d.node.Run(ctx, d.heartbeats) }
	saveSeeds := func(ctx context.Context) { d.locator.SaveSeeds(ctx, d.store) }
	recordPeerErrors := func(ctx context.Context) { d.peerErrors.run(ctx, d.store.IsLeader, d.events.record) }
	recordDeparture := func(context.Context) { d.events.recordDeparture(d.config.Name, d.retiredRaftDir) }

	return append([]service.Service{
		// Failover and fencing depend on these.
		{Name: "failover", Critical: true, Run: service.Loop(failover)},
		{Name: "connection-gate", Critical: true, Run: service.Loop(d.gate.Run)},
		{Name: "stop-unassigned", Critical: true, Run: service.Loop(d.janitor.StopUnassigned)},
		{Name: "catch-up", Critical: true, Run: service.Loop(d.catchUp.run)},

		// Host controllers. The first three start before the local state has caught up.
		d.controllers.Service(d.registrar().Controller()),
		d.controllers.Service(d.volumes.Controller()),
		d.poolers.Service(d.controllers),
		d.onHost(d.janitor.PurgeController()),
		d.onHost(d.hostKeys.Controller(d.store, d.heartbeats)),
		d.onHost(d.secretKeys.Controller()),
		d.onHost(renewer.Controller()),
		d.onHost(d.instanceTLS.Controller()),
		d.onHost(d.instanceTLS.CustomController()),
		d.onHost(exporter.Controller()),
		d.onHost(d.backups.WorkController()),
		d.onHost(d.backups.ObjectController()),
		d.onHost(d.backups.AccessController()),
		d.onHost(d.backups.ExpiryController()),
		d.onHost(d.scrubAgent().Controller()),
		d.onHost(d.drainer.Controller()),
		d.onHost(d.windows.Controller()),
		d.onHost(d.upgrades.Controller()),
		d.onHost(d.migrationWorker().Controller()),
		d.onHost(copies.SpaceGuard(d.config.Name, d.store, d.poolSpace)),

		// Host services.
		{Name: "postgres-versions", Run: service.Loop(d.versions.run)},
		{Name: "server-addresses", Run: service.Loop(saveSeeds)},
		{Name: "certificate-recording", Run: service.Loop(d.verifier.RecordCertificates)},
		{Name: "peer-errors", Run: service.Loop(recordPeerErrors)},
		{Name: "departure-event", Run: d.catchUp.then(service.Loop(recordDeparture))},
		{Name: "sampler", Run: d.sampler.Run},
		{Name: "token-logins", Run: d.serveTokenLogins},
		{Name: "gc-tuning", Run: d.catchUp.then(service.Loop(tuneGC))},
	}, d.leaderServices()...)
}

// leaderServices lists the controllers that run while this host is the Raft leader.
func (d *daemon) leaderServices() []service.Service {
	replacer := &backups.Replacer{Store: d.store, Peers: d.peers, LiveStatus: d.live.Instances}
	upgrader := &upgrades.Controller{Store: d.store, Node: d.node, Peers: d.peers, LiveStatus: d.live.Instances}
	tracker := operations.Tracker{Store: d.store, LiveStatus: d.live.Instances, Kinds: features.Operations()}
	healer := healing.Healer{Store: d.store, HostStatus: d.live.Hosts, LiveStatus: d.live.Instances}

	return []service.Service{
		d.onLeader(tracker.Controller()),
		d.onLeader(backups.Scheduler{Store: d.store, LiveStatus: d.live.Instances}.Controller()),
		d.onLeader(d.snapshots.Controller()),
		d.onLeader(d.backups.PurgedExpiryController()),
		d.onLeader(d.kits().Controller()),
		d.onLeader(replacer.Controller()),
		d.onLeader(upgrader.Controller()),
		d.onLeader(copies.Expirer(d.store)),
		d.onLeader(healer.Replacer()),
		d.onLeader(healer.Retirer()),
		d.onLeader(d.scrubScheduler().Controller()),
		d.onLeader(d.balancer(healer).Controller()),
		d.onLeader((&identity.KeyRotator{Host: d.config.Name, Store: d.store, HostStatus: d.live.Hosts}).Controller()),
		d.onLeader(d.secretKeys.Reencrypter()),
		d.onLeader(d.gitSync.Controller()),
		d.onLeader(d.teamsDeps().Poller()),
		d.onLeader(webhooks.Controller(d.store)),
		d.onLeader((&secrets.Rotator{Store: d.store}).Controller()),
	}
}

func (d *daemon) balancer(healer healing.Healer) healing.Balancer {
	return healing.Balancer{
		Healer:        healer,
		ChangePrimary: d.node.RequestLeaderChange,
		Clusters:      func(state *raftstore.State) []rebalance.Cluster { return backend.RebalanceInput(state, d.live) },
	}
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
func (d *daemon) peerMethods(deps backend.Deps) map[string]peer.Method {
	methods := d.node.Methods()
	maps.Copy(methods, d.group.Methods())
	maps.Copy(methods, d.logs.Methods())
	maps.Copy(methods, d.changes.Methods())
	maps.Copy(methods, d.loads().Methods())
	maps.Copy(methods, backend.Methods(d.live, deps.Parameters))

	// These carry out what only servers may decide or authorize.
	for _, name := range []string{
		"request", "maintenance", "checkpoint", "reload", "reconcile", "resume-replay", "witness",
		"parameters", "preview-parameters", "initdb-options",
	} {
		methods[name] = d.servers.ServersOnly(methods[name])
	}

	maps.Copy(methods, d.newConfirmer().Methods())
	methods[node.MethodPausePoolers] = peer.Handle(d.poolers.Pause)
	methods[backups.MethodStopped] = d.servers.ServersOnly(peer.Handle(d.backups.ServeStopped))
	methods[backups.MethodDeleted] = d.servers.ServersOnly(peer.Handle(d.backups.ServeDeleted))
	methods[standby.MethodInspect] = d.servers.ServersOnly(methods[standby.MethodInspect])
	methods[imports.MethodProbe] = d.servers.ServersOnly(peer.Handle(imports.Prober{DataDir: d.config.DataDir}.Probe))
	methods[upgrades.MethodProbe] = d.servers.ServersOnly(peer.Handle(d.upgrades.ServeProbe))
	methods[advice.MethodSurvey] = d.servers.ServersOnly(d.surveyor().Method())
	methods[vip.MethodProbe] = d.servers.ServersOnly(peer.Handle(vip.Probe))

	if d.config.Cluster.Server { // these need the secret key
		maps.Copy(methods, d.secrets.Methods())
		maps.Copy(methods, d.namedSecrets.Methods())
		maps.Copy(methods, d.keyring.Methods())
		methods[identity.MethodSecretKeys] = d.servers.ServersOnly(peer.Handle(d.secretKeys.Exchange))
		maps.Copy(methods, identity.Issuer{Store: d.store}.Methods())
	}
	return methods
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
		ReadyPools:       d.volumes.ReadyPools,
		SyncKeys:         d.keyring.Sync,
		Credentials: func(h *model.Host) {
			h.HeartbeatKey = d.hostKeys.Own.PublicKey().Bytes()
			h.Issuer = pki.IssuerID(d.identity.Leaf())
		},
		Capacity: (&capacity.Meter{Space: d.poolSpace, CanReflink: d.canReflink}).Measure,
	}
}
