package daemon

import (
	"context"
	"fmt"
	"os"
	"os/user"
	"runtime"
	"slices"
	"syscall"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/system/gate"
	"github.com/pgctl/pgctl/system/systemd"
)

// prepareHost sets up the directories and local resources that the other components rely on.
func (d *daemon) prepareHost(ctx context.Context) error {
	cfg := d.config
	for _, dir := range []struct{ path, key string }{{cfg.DataDir, "data_dir"}, {cfg.SocketDir, "socket_dir"}} {
		if err := os.MkdirAll(dir.path, 0o755); err != nil {
			return model.Invalid(dir.key, "cannot create the directory: %w", err).
				WithHint("choose a directory that the daemon can create and write to")
		}
	}

	lock, err := raftstore.LockDir(cfg.DataDir) // a second daemon must fail before other hosts can notice it
	if err != nil {
		return err
	}
	d.onClose(lock.Close)
	membership.RemoveStaleSecretKey(cfg, d.log)
	d.repairModes()

	if err := chownSocketDir(cfg.SocketDir, cfg.PostgresUser); err != nil {
		return err
	}
	if err := makePrivateDir(cfg.RuntimeDir()); err != nil {
		return err
	}
	if err := makeVIPGuardDir(cfg); err != nil {
		return err
	}

	d.versions = &inventory{network: cfg.OwnsNetwork(), globs: cfg.PostgresPaths, changed: make(chan struct{}, 1)}
	d.versions.scan(ctx)
	if systemd.IsService() { // otherwise other daemons may share the network namespace
		d.gate = gate.Open(d.log)
		prioritizeSession(ctx, d.log)
	}
	return nil
}

// open creates the components in dependency order.
func (d *daemon) open(keys identity.KeySet) (err error) {
	cfg := d.config
	d.verifier = identity.NewVerifier(d.identity, cfg.Cluster.Server, d.log)
	d.peerErrors = newPeerErrors(cfg.Name)
	d.peers = peer.NewClient(d.identity.ClientConfig, pki.Explain)
	d.onClose(func() error {
		d.peers.Close()
		return nil
	})

	seeds := membership.LoadSeeds(cfg, d.log)
	d.gossip, err = d.openGossip(keys, seeds)
	if err != nil {
		return err
	}
	d.onClose(d.gossip.Close)
	d.locator = &membership.Locator{Config: cfg, Gossip: d.gossip, Seeds: seeds, Log: d.log}

	d.store, err = d.openStore()
	if err != nil {
		return err
	}
	d.onClose(d.store.Close)
	d.verifier.SetStore(d.store)

	d.catchUp = newCatchUp(d.store)
	d.events = eventRecorder{host: cfg.Name, store: d.store, log: d.log}
	d.budget = budget.New(runtime.NumCPU(), clock.SinceBoot)
	d.controllers = &service.Runtime{
		Host: cfg.Name, Store: d.store, RecordEvent: d.events.record, Log: d.log, Budget: d.budget,
	}
	d.servers = &membership.Client{Store: d.store, Gossip: d.gossip, Peers: d.peers}
	d.group = &membership.Group{Config: cfg, Store: d.store, Peers: d.peers, Log: d.log, Restart: d.requestRestart}
	d.secrets = &identity.Secrets{IsServer: cfg.Cluster.Server, Store: d.store, Servers: d.servers}
	d.secretKeys = &identity.SecretKeys{Config: cfg, Store: d.store, Peers: d.peers}
	d.namedSecrets = &secrets.Reader{
		IsServer:   cfg.Cluster.Server,
		Store:      d.store,
		CallServer: d.servers.CallAny,
	}
	postgresTLS := &identity.PostgresTLS{Config: d.config, Identity: d.identity, Servers: d.servers, Log: d.log}
	d.instanceTLS = &identity.InstanceTLS{
		Host:        postgresTLS,
		Peers:       d.peers,
		Store:       d.store,
		Secrets:     d.namedSecrets,
		RecordEvent: d.events.record,
	}

	d.openNode()
	return d.openHeartbeats(keys)
}

// openNode creates the node and the components that work on this host's instances. The store must be open.
func (d *daemon) openNode() {
	cfg := d.config
	d.guard = instance.NewGuard(cfg)
	d.versions.guard = d.guard
	if d.guard != nil {
		d.onClose(d.guard.Close)
	}
	d.live = &backend.Live{IsServer: cfg.Cluster.Server, Store: d.store, Peers: d.peers, Log: d.log}
	deps := d.instanceDeps()
	d.instances = deps
	d.sampler = d.newSampler(deps)
	d.parameters = &backend.ParameterValidator{
		Config:   cfg,
		Store:    d.store,
		Peers:    d.peers,
		Versions: d.versions.list,
		Log:      d.log,
		Preview:  deps.Preview,
	}

	d.node = d.newNode()
	d.live.Observer = d.node.Observer

	// The features use the node, whose instances in turn use the features. Nothing runs before both are complete.
	d.janitor = &instance.Janitor{Store: d.store, CaughtUp: d.catchUp.isDone}
	d.features = d.newFeatures(deps)
	d.namedSecrets.Uses = d.features.Secrets.Clusters
	d.opener = &instanceOpener{deps: withFeatures(deps, d.features), lastError: map[string]string{}}
	d.janitor.Deps = d.opener.deps
}

func (d *daemon) heartbeatConfig(listen string, keys identity.KeySet) peer.Config {
	return peer.Config{
		Host:    d.config.Name,
		Boot:    clock.BootID(),
		Listen:  listen,
		Keys:    keys.Keys,
		Log:     d.log,
		HostKey: d.hostKeys.Own,
		Hosts:   d.hostKeys.Hosts,
	}
}

func (d *daemon) openHeartbeats(keys identity.KeySet) (err error) {
	cfg := d.config
	socket := d.heartbeatConfig(cfg.Listen.Heartbeat, keys)
	socket.OnHeartbeat = func(h peer.Heartbeat) []byte { return d.node.HandleHeartbeat(h.Host, h.Number, h.Payloads) }
	socket.OnAnswer = func(a peer.Answer) { d.node.HandleHeartbeatReply(a.Payload) }
	d.heartbeats, err = peer.Listen(socket)
	if err != nil {
		return err
	}
	d.onClose(d.heartbeats.Close)

	d.keyring = &identity.Keyring{
		Config:     cfg,
		Store:      d.store,
		Servers:    d.servers,
		Gossip:     d.gossip,
		Heartbeats: d.heartbeats,
		CaughtUp:   d.catchUp.isDone,
		Log:        d.log,
	}
	d.keyring.Resume(keys)
	return nil
}

func (d *daemon) openGossip(keys identity.KeySet, seeds config.Seeds) (*gossip.Gossip, error) {
	cfg := d.config
	return gossip.Open(gossip.Config{
		Name:    cfg.Name,
		Bind:    cfg.Listen.Gossip,
		Keys:    keys.Keys,
		Join:    slices.Concat(cfg.Cluster.Join, seeds.Gossip),
		Log:     d.log,
		OnError: d.peerErrors.gossipFailed,
		Tags: gossip.Tags{
			DataCenter: cfg.DataCenter,
			Version:    d.version,
			Server:     cfg.Cluster.Server,
			API:        cfg.Listen.API,
			Heartbeat:  cfg.Listen.Heartbeat,
			Raft:       cfg.Listen.Raft,
		},
	})
}

// openStore opens the Raft store on a server, or a replica that follows the servers on an agent.
func (d *daemon) openStore() (*raftstore.Store, error) {
	cfg := d.config
	if !cfg.Cluster.Server {
		return raftstore.Follow(raftstore.FollowConfig{
			Name:           cfg.Name,
			GenerationFile: cfg.GenerationFile(),
			EvidenceDir:    cfg.StoreEvidenceDir(),
			Addresses:      d.locator.RaftAddresses,
			TLS:            d.verifier.StoreTLS(),
			VerifyPeer:     d.verifier.VerifyStorePeer,
			ExplainError:   d.peerErrors.connectionFailed,
			Log:            d.log,
		})
	}

	voters, err := cfg.Voters()
	if err != nil {
		return nil, err
	}
	secretKey, err := cfg.ReadSecretKey()
	if err != nil {
		return nil, err
	}
	var initial []raftstore.Peer
	for _, v := range voters {
		initial = append(initial, raftstore.Peer(v))
	}

	return raftstore.Open(raftstore.Config{
		Name:            cfg.Name,
		Dir:             cfg.RaftDir(),
		Listen:          cfg.Listen.Raft,
		Servers:         initial,
		BootstrapVeto:   d.locator.BootstrapVeto(),
		SecretKey:       string(secretKey),
		GenerationFile:  cfg.GenerationFile(),
		EvidenceDir:     cfg.StoreEvidenceDir(),
		DiscoverServers: d.locator.RaftAddresses,
		HostOf:          pki.HostOf,
		CheckCluster:    manifest.Validate,
		TLS:             d.verifier.StoreTLS(),
		VerifyPeer:      d.verifier.VerifyStorePeer,
		ExplainError:    d.peerErrors.connectionFailed,
		Log:             d.log,
	})
}

// chownSocketDir gives the socket directory to the PostgreSQL OS user if the daemon runs as root. It leaves a
// world-writable directory such as /tmp unchanged.
func chownSocketDir(dir, username string) error {
	if os.Getuid() != 0 {
		return nil
	}
	owner, err := user.Lookup(username)
	if err != nil {
		return model.Invalid("postgres_user", "OS user %q does not exist", username).
			WithHint("install the PostgreSQL package, or configure another user")
	}
	var uid, gid int
	if _, err := fmt.Sscan(owner.Uid+" "+owner.Gid, &uid, &gid); err != nil {
		return err
	}

	if info, err := os.Stat(dir); err != nil || info.Mode()&0o002 != 0 {
		return err
	}
	return os.Chown(dir, uid, gid)
}

// makePrivateDir creates a directory to which only root can write, if the daemon runs as root. It refuses an existing
// one that does not qualify, because another user may have prepared its contents.
func makePrivateDir(dir string) error {
	if os.Getuid() != 0 {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return model.Invalid("socket_dir", "cannot create %s next to it: %w", dir, err)
	}

	var stat syscall.Stat_t
	if err := syscall.Lstat(dir, &stat); err != nil {
		return err
	}
	if stat.Uid != 0 || stat.Mode&0o022 != 0 { // includes a symbolic link, whose mode is 0777
		return model.Errorf(model.CodeRefused, "%s must be a directory that only root can write to", dir).
			WithHint("remove it; the daemon creates it again")
	}
	return nil
}

// makeVIPGuardDir lets the virtual IP guard reach its orders, whose own mode keeps other users out.
func makeVIPGuardDir(cfg config.Daemon) error {
	if !cfg.OwnsNetwork() || os.Getuid() != 0 {
		return nil
	}
	if err := makePrivateDir(cfg.VIPGuardDir()); err != nil {
		return err
	}
	return os.Chmod(cfg.VIPGuardDir(), 0o711)
}
