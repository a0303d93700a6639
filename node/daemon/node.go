package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/gate"
	"github.com/pgctl/pgctl/raftstore"
)

// nodeStore shows the store to the node.
type nodeStore struct {
	*raftstore.Store
	host string
}

// State is the newest picture.
func (s nodeStore) State() node.State { return s.Store.State() }

// Wait returns when something about the cluster is newer than index; for "" when that is so of this
// host, of the list of hosts, or of any declaration.
func (s nodeStore) Wait(ctx context.Context, cluster string, index uint64) error {
	topics := []raftstore.Topic{raftstore.HostTopic(s.host), raftstore.HostsTopic, raftstore.ClustersTopic}
	if cluster != "" {
		topics = []raftstore.Topic{raftstore.ClusterTopic(cluster)}
	}
	_, err := s.Store.Wait(ctx, index, topics...)
	return err
}

// Verify is one quorum round: does this server still lead?
func (s nodeStore) Verify(ctx context.Context) error { return s.VerifyLeader(ctx) }

// SetLeadership commits a decision, if the leadership is still the one it was made on.
func (s nodeStore) SetLeadership(ctx context.Context, old, next model.Leadership, events []model.Event) error {
	expect := raftstore.LeadershipExpectation{}
	if old.Revision != 0 {
		expect = raftstore.ExpectLeadership(old)
	}
	_, err := s.Apply(ctx, raftstore.SetLeadership{Expect: expect, Next: next, Events: events})
	return err
}

// SetInstances commits assignments.
func (s nodeStore) SetInstances(ctx context.Context, cluster string, put []model.Instance, remove []string, events []model.Event) error {
	commands := []raftstore.Command{raftstore.SetInstances{Cluster: cluster, Put: put, Remove: remove}}
	if len(events) > 0 {
		commands = append(commands, raftstore.RecordEvents{Events: events})
	}
	_, err := s.Apply(ctx, commands...)
	return err
}

// LearnHost commits what silence of a host means its failure.
func (s nodeStore) LearnHost(ctx context.Context, host string, detect time.Duration, events []model.Event) error {
	_, err := s.Apply(ctx, raftstore.LearnHost{Name: host, Detect: detect, Events: events})
	return err
}

// NoteKept commits for how much longer the data of a deleted cluster was kept.
func (s nodeStore) NoteKept(ctx context.Context, cluster string, revision uint64, by time.Duration) error {
	_, err := s.Apply(ctx, raftstore.AgeCluster{Name: cluster, By: by, Expect: revision})
	return err
}

// Purge removes all that the store knows about a cluster.
func (s nodeStore) Purge(ctx context.Context, cluster string) error {
	_, err := s.Apply(ctx, raftstore.PurgeCluster{Name: cluster})
	return err
}

func (d *daemon) newNode() *node.Node {
	store := nodeStore{d.store, d.config.Name}
	cfg := node.Config{
		Host: d.config.Name, Store: store, Proposer: store, Peers: d.peers, NewIncarnation: newIncarnation, Boot: clock.BootID(), LeaseFile: filepath.Join(d.config.SocketDir, "leases.json"), Clock: clock.SinceBoot, Wall: time.Now, Note: d.note, Log: d.log,
		Pulse: tellSystemd(d.log),
	}
	if d.config.Cluster.Server {
		cfg.Quorum, cfg.Group = store, serverGroup{d}
	}
	if d.guarding != nil {
		cfg.MoveDeadline = d.moveDeadline
	}
	around := d.surroundings()
	refused := map[string]string{} // by instance; asked by one goroutine
	cfg.NewServer = func(i model.Instance, cluster model.Cluster) (node.LocalServer, error) {
		s, err := instance.Open(around, i, cluster)
		if text := fmt.Sprint(err); err != nil && refused[i.Name] != text {
			refused[i.Name] = text
			d.note(model.Event{
				Severity: model.SeverityError, Cluster: i.Cluster, Instance: i.Name, Host: i.Host, Kind: "instance.refused", Message: text,
			})
		}
		return s, err
	}
	return node.New(cfg)
}

func (d *daemon) surroundings() instance.Deps {
	return instance.Deps{
		Host: d.config.Name, Address: d.config.Address, Disks: instance.NewDisks(d.config), SocketDir: d.config.SocketDir,
		OSUser: d.config.PostgresUser, DaemonUser: instance.DaemonUser(), Clock: clock.SinceBoot, Passwords: d.passwordsOf, Versions: d.versions.known, Log: d.log,
		TLS:          d.postgresTLS,
		ConfirmEpoch: d.confirmEpoch,
		Guard:        d.guarding,
		Units:        instance.IsService(),
		Gate:         d.gate,
		LiveStatus:   d.relay.Instances,
		RecordEvent:  d.note,
		Changed: func(cluster string) uint64 {
			return d.store.State().Changed(raftstore.ClusterTopic(cluster))
		},
		Leadership: func(cluster string) (model.Leadership, bool) { return d.store.State().Leadership(cluster) },
	}
}

// confirmEpoch asks the store, linearizably, whether a life still leads an epoch.
func (d *daemon) confirmEpoch(ctx context.Context, cluster string, incarnation model.Incarnation, epoch model.Epoch) error {
	if err := d.store.Linearize(ctx); err != nil {
		return err
	}
	l, ok := d.store.State().Leadership(cluster)
	if !ok || l.Primary != incarnation || l.Epoch != epoch || l.Phase != model.Steady {
		return model.Errorf(model.CodeConflict, "epoch %d is over", epoch)
	}
	return nil
}

// note records an event; losing one is better than waiting for the store.
func (d *daemon) note(e model.Event) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if _, err := d.store.Apply(ctx, raftstore.RecordEvents{Events: []model.Event{e}}); err != nil {
		d.log.Warn("an event was not recorded", "kind", e.Kind, "message", e.Message, "error", err)
	}
}

// register keeps this host's record in the store as it is configured.
func (d *daemon) register(ctx context.Context) {
	host := model.Host{
		Name: d.config.Name, DataCenter: d.config.DataCenter, Labels: d.config.Labels, Address: d.config.Address,
		API: d.config.Listen.API, Heartbeat: d.config.Listen.Heartbeat, Raft: d.config.Listen.Raft,
		Server: d.config.Cluster.Server, MayServe: d.config.Cluster.MayServe, Version: d.version, Level: raftstore.Level,
	}
	if !host.Server {
		host.Raft = ""
	} else if own, err := d.store.Standing(); err == nil {
		host.Incarnation = own.Incarnation
	}
	const soon = 200 * time.Millisecond
	var told model.Host
	for again := soon; ctx.Err() == nil; {
		seen, patience := d.store.State().Index(), time.Minute
		if err := d.takeKeys(ctx); err != nil {
			d.log.Debug("the newest keys of gossip are not taken yet", "error", err)
			patience = time.Second
		}
		known, _ := d.store.State().Host(host.Name)
		estranged := d.store.Estranged() // the present servers know what this host has told them since, and it does not hear them
		if estranged {
			known = told
		}
		host.Keyring, host.Pools, host.Postgres = d.held.Step, d.poolsReady(known), d.versions.known()
		host.Revision, host.DetectionTimeout, host.DetectionAdjustedAt, host.Drained = known.Revision, known.DetectionTimeout, known.DetectionAdjustedAt, known.Drained
		if !sameJSON(known, host) {
			bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
			if _, err := d.store.Apply(bounded, raftstore.PutHost{Host: host}); err != nil {
				d.log.Info("this host is not in the store yet", "error", err)
			} else if estranged {
				told = host
			}
			cancel()
			if clock.Sleep(ctx, again) != nil {
				return
			}
			again = min(2*again, 10*time.Second) // an older server does not keep what it does not know
			continue
		}
		again = soon
		waiting, cancel := context.WithTimeout(ctx, patience)
		_, _ = d.store.Wait(waiting, seen, raftstore.HostTopic(host.Name), raftstore.KeyringTopic) // a time-out only means another look
		cancel()
	}
}

// poolsReady are the pools of disks that this host can offer, once all others know what that is.
func (d *daemon) poolsReady(known model.Host) []string {
	if len(d.config.Pools) == 0 {
		return nil
	}
	names, err := instance.NewDisks(d.config).Ready()
	why := ""
	if err != nil {
		why = err.Error()
	}
	if why != "" && why != d.noPool {
		d.note(model.Event{Severity: model.SeverityError, Host: d.config.Name, Kind: "pool.missing", Message: "a pool of disks cannot be used: " + why})
	}
	d.noPool = why
	if d.store.State().Level() < 1 && len(known.Pools) == 0 {
		return nil
	}
	return names
}

func sameJSON(a, b any) bool {
	x, err1 := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err1 == nil && err2 == nil && slices.Equal(x, y)
}

// methods are what other daemons may ask this one.
func (d *daemon) methods() map[string]peer.Method {
	methods := map[string]peer.Method{}
	for name, m := range d.node.Methods() {
		methods[name] = m
	}
	methods["parameters"] = d.serveParameters
	methods["index"] = d.serveIndex
	methods["live"] = d.relay.serveLive
	methods["serve"] = d.serveInvitation
	methods["age"] = d.serveAge
	for name, m := range d.secretMethods() {
		methods[name] = m
	}
	return methods
}

// openGate makes the way to this host's servers where the host is a daemon's own; others may share this one's network.
func (d *daemon) openGate() {
	if instance.IsService() {
		d.gate = gate.Open(d.log)
	}
}

// moveDeadline tells the guard of a renewal.
func (d *daemon) moveDeadline(incarnation model.Incarnation, epoch model.Epoch, until model.Instant) {
	if err := d.guarding.Extend(incarnation, epoch, until); err != nil {
		d.log.Warn("the guard was not told that a lease was renewed", "life", incarnation, "error", err)
	}
}
