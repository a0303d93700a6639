package daemon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"net/netip"
	"os"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/discovery/dns"
	"github.com/pgctl/pgctl/node/discovery/patroni"
	"github.com/pgctl/pgctl/node/discovery/vip"
	"github.com/pgctl/pgctl/node/features/advice"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/features/changes"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/features/poolers"
	"github.com/pgctl/pgctl/node/features/scrub"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/features/upgrades"
	"github.com/pgctl/pgctl/node/features/volumes"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/packaging/pam"
	"github.com/pgctl/pgctl/pamoauth"
	"github.com/pgctl/pgctl/postgres/pooler"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/system/systemd"
	"github.com/pgctl/pgctl/system/volume"
)

func (d *daemon) newBackupAgent(deps instance.Deps) backups.Agent {
	return backups.Agent{
		Host:        d.config.Name,
		Address:     d.config.Address,
		Store:       d.store,
		Node:        d.node,
		Secrets:     d.namedSecrets,
		Versions:    d.versions.list,
		RecordEvent: d.events.record,
		Log:         d.log,
		Passwords:   d.secrets.Passwords,
		Locate:      deps.Locate,
		Credential:  deps.Credential,
	}
}

// newSnapshotter names the installation after the fingerprint of its CA.
func (d *daemon) newSnapshotter() *kits.Snapshotter {
	fingerprint := sha256.Sum256(d.identity.CACertificates()[0].Raw)
	return &kits.Snapshotter{
		Store:        d.store,
		Installation: hex.EncodeToString(fingerprint[:6]),
		RecordEvent:  d.events.record,
	}
}

func (d *daemon) scrubAgent() scrub.Agent {
	return scrub.Agent{Host: d.config.Name, Store: d.store, Local: d.node.Local, Locate: d.backups.Handle}
}

func (d *daemon) scrubScheduler() scrub.Scheduler {
	return scrub.Scheduler{Store: d.store, LiveStatus: d.live.Instances, ChangePrimary: d.node.RequestLeaderChange}
}

func (d *daemon) kits() kits.Kits {
	return kits.Kits{Store: d.store, Installation: d.snapshots.Installation, SecretKeys: d.store.SecretKeys}
}

func (d *daemon) newUpgradeAgent() *upgrades.Agent {
	return &upgrades.Agent{
		Host:     d.config.Name,
		Address:  d.config.Address,
		Store:    d.store,
		Jobs:     d.node.Jobs,
		Locate:   d.backups.Locate,
		Versions: d.versions.list,
		Log:      d.log,
	}
}

func (d *daemon) migrationWorker() *migrations.Worker {
	return &migrations.Worker{
		Host:        d.config.Name,
		Store:       d.store,
		Node:        d.node,
		LiveStatus:  d.live.Instances,
		Locate:      d.backups.Locate,
		Versions:    d.versions.list,
		Passwords:   d.secrets.Passwords,
		SourceLogin: d.sourceDeps().Login,
		Log:         d.log,
	}
}

func (d *daemon) sourceDeps() instance.SourceDeps {
	return instance.SourceDeps{
		Login: func(ctx context.Context, c *model.Cluster) (source.Login, error) {
			data, err := d.namedSecrets.Read(ctx, imports.SecretOf(d.store.State(), c))
			if err != nil {
				return source.Login{}, err
			}
			return source.ParseLogin(data)
		},
		Repository: d.backups.OriginAccess,
		Groups: func(c *model.Cluster) []uint32 {
			return backups.OriginGroups(d.store.State(), c, d.config.PostgresUser)
		},
	}
}

// poolSpace returns the size of a storage pool, or of the data directory for "".
func (d *daemon) poolSpace(pool string) (model.PoolSpace, error) {
	if pool == "" {
		return capacity.DirectorySpace(d.config.DataDir)
	}

	switch config := d.config.Pools[pool]; config.Type {
	case volume.LVM:
		total, free, err := d.volumes.GroupSpace(context.Background(), pool) // it has a timeout
		return model.PoolSpace{Total: total, Free: free, Enforced: true}, err
	case volume.Loop:
		space, err := capacity.DirectorySpace(config.Path)
		usable := func(n int64) int64 { return max(n-volume.LoopReserve, 0) }
		return model.PoolSpace{Total: usable(space.Total), Free: usable(space.Free), Enforced: true}, err
	default:
		return capacity.DirectorySpace(config.Path)
	}
}

func (d *daemon) canReflink(pool string) bool {
	return datacopy.CanReflink(cmp.Or(d.config.Pools[pool].Path, d.config.DataDir))
}

func (d *daemon) newChangeFinder() *changes.Finder {
	return &changes.Finder{
		Host:      d.config.Name,
		Store:     d.store,
		Peers:     d.peers,
		Handle:    d.backups.Handle,
		SearchLog: d.logs.Search,
		SampleAt:  d.sampler.At,
	}
}

func (d *daemon) surveyor() advice.Surveyor {
	return advice.Surveyor{
		Host:     d.config.Name,
		Store:    d.store,
		Handle:   d.backups.Handle,
		SampleAt: d.sampler.At,
		Volumes:  d.volumes.Usage,
	}
}

func (d *daemon) newVolumes(deps instance.Deps) *volumes.Manager {
	store := &volume.Store{DataDir: d.config.DataDir, Run: volume.RunDirectly}
	if deps.Units {
		store.Run = volume.RunInUnit
	}

	return &volumes.Manager{
		Host:           d.config.Name,
		Pools:          d.config.Pools,
		Disks:          deps.Disks,
		Volumes:        store,
		Store:          d.store,
		CaughtUp:       d.catchUp.isDone,
		DirectorySizes: d.directorySizes,
		RecordEvent:    d.events.record,
		Log:            d.log,
	}
}

// directorySizes returns what pgview has measured of the local instances.
func (d *daemon) directorySizes() map[string]map[model.VolumeKind]int64 {
	all := map[string]map[model.VolumeKind]int64{}
	for _, o := range d.sampler.Overviews() {
		all[o.Instance] = map[model.VolumeKind]int64{}
		for _, p := range o.Partitions {
			if p.Size != nil {
				all[o.Instance][model.VolumeKind(p.Type)] = *p.Size
			}
		}
	}
	return all
}

func (d *daemon) teamsDeps() teams.Deps {
	return teams.Deps{Store: d.store, Secrets: d.namedSecrets, RecordEvent: d.events.record}
}

// newPoolers returns the manager of this host's poolers. They use the same credentials as its instances.
func (d *daemon) newPoolers(deps instance.Deps) *poolers.Manager {
	return &poolers.Manager{
		Name:        d.config.Name,
		Address:     d.config.Address,
		Store:       d.store,
		CaughtUp:    d.catchUp.done,
		Processes:   pooler.Host{RunDir: d.config.PoolerDir(), OSUser: d.config.PostgresUser, Units: deps.Units},
		LiveStatus:  d.live.Instances,
		Passwords:   d.secrets.Passwords,
		Version:     d.versions.pgBouncerVersion,
		TLS:         deps.TLS,
		Clock:       clock.SinceBoot,
		Log:         d.log,
		RecordEvent: d.events.record,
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
	allocator := &vip.Allocator{Store: d.store, Peers: d.peers, HostStatus: d.live.Hosts, LiveStatus: d.live.Instances}
	services := []service.Service{d.onLeader(allocator.Allocation()), d.onLeader(allocator.Assignment())}
	if ownsNetwork(d.config.Address) {
		holder := &vip.Holder{Host: d.config.Name, Store: d.store, RecordEvent: d.events.record, Log: d.log}
		services = append(services, d.onHost(holder.Controller()))
	}

	if systemd.IsService() {
		ports := instance.PortReservations{
			Store:        d.store,
			Host:         d.config.Name,
			Daemon:       d.config.Listen.Ports(),
			DaemonPortOf: patroni.Port,
			HasNFTables:  d.gate != nil,
			Log:          d.log,
		}
		services = append(services, d.onHost(ports.Controller()))
	}
	return services
}

func (d *daemon) newTokenChecker() *pamoauth.Checker {
	return &pamoauth.Checker{
		Config: func() pamoauth.Config { return pamoauth.ConfigFrom(d.store.State().SettingValue) },
		Secret: func(ctx context.Context, name, key string) (string, error) {
			return d.namedSecrets.Value(ctx, secrets.Ref{Owner: model.Installation, Name: name}, key)
		},
	}
}

// tokenRole implements instance.Deps.TokenRole. Without pgctl's service file, PAM would fall back to the host's
// passwords.
func (d *daemon) tokenRole() string {
	lookup := d.store.State().SettingValue
	if !pamoauth.ConfigFrom(lookup).Enabled() {
		return ""
	}
	if _, err := os.Stat(pam.ServicePath); err != nil {
		return ""
	}
	return teams.PAMRole.Get(lookup)
}

// serveTokenLogins answers the PAM module of the local instances.
func (d *daemon) serveTokenLogins(ctx context.Context) error {
	s := &pamoauth.Server{
		Checker:   d.tokenChecker,
		SocketDir: d.config.SocketDir,
		OSUser:    d.config.PostgresUser,
		Log:       d.log,
	}
	return s.Run(ctx)
}

func (d *daemon) newConfirmer() *dns.Confirmer {
	return &dns.Confirmer{State: d.store.State, Peers: d.peers, Local: d.node.Local}
}

// discoveryServices lists the services by which DNS clients and load balancers find a cluster.
func (d *daemon) discoveryServices() []service.Service {
	patroniAPI := &patroni.Service{
		Host:    d.config.Name,
		Address: d.config.Address,
		Store:   d.store,
		Local:   d.node.Local,
		Live:    d.live.Instances,
		Log:     d.log,
	}
	publisher := &dns.Publisher{Store: d.store, Live: d.live.Instances, RecordEvent: d.events.record, Log: d.log}
	services := []service.Service{d.controllers.Service(patroniAPI.Controller()), d.onLeader(publisher.Controller())}
	if d.config.Listen.DNS == "" {
		return services
	}

	age := func() time.Duration {
		if !d.catchUp.isDone() { // in contact, perhaps, but still replaying the log
			return math.MaxInt64
		}
		return d.store.Age()
	}
	server := &dns.Server{
		Address:    d.config.Listen.DNS,
		Host:       d.config.Name,
		DataCenter: d.config.DataCenter,
		State:      d.store.State,
		Age:        age,
		Live:       d.live.Instances,
		Confirm:    d.newConfirmer().Confirm,
		Log:        d.log,
	}
	return append(services, service.Service{Name: "dns", Run: server.Run})
}
