// Package gossip lets daemons discover each other's addresses and liveness, using hashicorp/memberlist with
// encryption. Its information only guides where to connect; failover decisions never depend on it.
package gossip

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"log"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
)

const (
	// KeySize is the length of a gossip key in bytes (AES-256).
	KeySize        = 32
	minJoinBackoff = 400 * time.Millisecond
	maxJoinBackoff = 10 * time.Second
	rejoinInterval = 30 * time.Second
)

// Tags is the metadata that a host publishes. Its JSON encoding must not exceed 512 bytes.
type Tags struct {
	DataCenter string `json:"d"`
	API        string `json:"a"`           // host:port
	Heartbeat  string `json:"h"`           // host:port (UDP)
	Raft       string `json:"r,omitempty"` // host:port; servers only
	Version    string `json:"v"`           // pgctl version
	Server     bool   `json:"s,omitempty"`
}

// Member is a host in the gossip pool.
type Member struct {
	Name    string
	Address string // gossip address, host:port
	Alive   bool   // false if the host has left or is unreachable
	Tags    Tags
}

// Config configures the local member.
type Config struct {
	Name      string   // unique name of the local host
	Bind      string   // ip:port, TCP and UDP
	Advertise string   // ip:port at which other hosts connect; defaults to Bind
	Keys      [][]byte // shared keys of KeySize bytes; the first encrypts, all are accepted
	Join      []string // gossip addresses of known hosts; may include the local address
	Tags      Tags
	Log       *slog.Logger
	// OnError, if set, is called for errors that need an operator's attention: key mismatches and duplicate
	// host names. Each error is reported at most once a minute.
	OnError func(*model.Error)
}

// Gossip is the local member of the gossip pool. It is safe for concurrent use.
type Gossip struct {
	config  Config
	tags    []byte // config.Tags, encoded
	list    *memberlist.Memberlist
	keys    *memberlist.Keyring
	stop    context.CancelFunc
	joining sync.WaitGroup
	errors  *errorReporter

	mu      sync.Mutex
	members map[string]Member
}

// Open starts listening and joins the pool in the background, retrying until Close is called. It fails with
// model.CodeInvalid if the name, an address, a key or the size of the tags is invalid, and with model.CodeUnavailable
// if it cannot listen. Peers that are unreachable cause no error.
func Open(config Config) (*Gossip, error) {
	settings, err := memberlistConfig(config)
	if err != nil {
		return nil, err
	}

	g := &Gossip{
		config:  config,
		members: map[string]Member{},
		errors:  &errorReporter{lastReported: map[string]time.Time{}, onError: config.OnError, log: config.Log},
	}
	g.tags, _ = json.Marshal(config.Tags) // strings and Booleans only: cannot fail
	if len(g.tags) > memberlist.MetaMaxSize {
		return nil, model.Errorf(model.CodeInvalid, "the host's tags have %d bytes, the limit is %d",
			len(g.tags), memberlist.MetaMaxSize).WithHint("shorten the name of the data center")
	}

	events := &delegate{g}
	settings.Delegate = events
	settings.Events = events
	settings.Conflict = events
	settings.Logger = log.New(&logWriter{log: config.Log, errors: g.errors}, "", 0)
	g.keys = settings.Keyring

	settings.Transport, err = listen(settings)
	if err == nil {
		g.list, err = memberlist.Create(settings)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot start gossip: %w", err).
			WithHint("check that the address belongs to this host and is not in use by another daemon")
	}

	ctx, cancel := context.WithCancel(context.Background())
	g.stop = cancel
	join := service.Service{Name: "gossip-join", Run: service.Loop(g.joinLoop)}
	g.joining.Go(func() { _ = service.Run(ctx, config.Log, join) }) // it fails only for a critical service
	return g, nil
}

func memberlistConfig(config Config) (*memberlist.Config, error) {
	if err := checkKeys(config.Keys); err != nil {
		return nil, err
	}
	if config.Name == "" {
		return nil, model.Errorf(model.CodeInvalid, "gossip requires a host name").At("name")
	}
	advertise := cmp.Or(config.Advertise, config.Bind)
	bind, bindErr := netip.ParseAddrPort(config.Bind)
	public, publicErr := netip.ParseAddrPort(advertise)
	if bindErr != nil || publicErr != nil {
		return nil, model.Invalid("gossip address",
			"%q or %q is not an address of the form ip:port", config.Bind, advertise)
	}

	settings := memberlist.DefaultLANConfig()
	settings.Name = config.Name
	settings.BindAddr = bind.Addr().String()
	settings.BindPort = int(bind.Port())
	settings.AdvertiseAddr = public.Addr().String()
	settings.AdvertisePort = int(public.Port())
	keyring, err := memberlist.NewKeyring(config.Keys, config.Keys[0])
	if err != nil {
		return nil, err
	}
	settings.Keyring = keyring

	settings.EnableCompression = false // messages are small, and compressing them dominates CPU usage
	settings.TCPTimeout = 3 * time.Second
	settings.GossipInterval = time.Second // changes are rare; keep idle daemons asleep
	settings.ProbeInterval = 3 * time.Second
	settings.DeadNodeReclaimTime = time.Second // a host may rejoin with a different address
	return settings, nil
}

func checkKeys(keys [][]byte) error {
	for _, key := range keys {
		if len(key) != KeySize {
			return model.Invalid("gossip key", "the gossip key has %d bytes instead of %d", len(key), KeySize)
		}
	}
	if len(keys) == 0 {
		return model.Errorf(model.CodeInvalid, "gossip requires a key").At("gossip key")
	}
	return nil
}

// SetKeys replaces the keys. The first encrypts outgoing messages; all are accepted. It fails with model.CodeInvalid,
// and keeps the current keys, if there is no key or one does not have KeySize bytes.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if err := checkKeys(keys); err != nil {
		return err
	}

	for _, key := range keys {
		if err := g.keys.AddKey(key); err != nil {
			return err
		}
	}
	if err := g.keys.UseKey(keys[0]); err != nil {
		return err
	}

	installed := slices.Clone(g.keys.GetKeys()) // RemoveKey changes the keyring's slice
	for _, old := range installed {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			if err := g.keys.RemoveKey(old); err != nil {
				return err
			}
		}
	}
	return nil
}

// joinLoop contacts every configured address and previously seen server that is not a live member. It retries
// with backoff while this host is alone, and every rejoinInterval otherwise, which reunites the pool after a
// partition in which both sides declared each other dead.
func (g *Gossip) joinLoop(ctx context.Context) {
	for attempts := 1; ; attempts++ {
		known := slices.Clone(g.config.Join)
		for _, m := range g.Members() {
			if m.Tags.Server && !slices.Contains(known, m.Address) {
				known = append(known, m.Address)
			}
		}

		for _, address := range known {
			if ctx.Err() != nil || g.alive(address) {
				continue
			}
			_, err := g.list.Join([]string{address})
			if err != nil && !g.errors.reportKeyMismatch(err.Error(), withoutPort(address)) {
				text := strings.Join(strings.Fields(err.Error()), " ") // flatten a multi-line error
				g.config.Log.Debug("failed to join gossip peer", "address", address, "error", text)
			}
		}

		wait := backoff.Delay(attempts, minJoinBackoff, maxJoinBackoff)
		if g.list.NumMembers() > 1 {
			wait = rejoinInterval
		}
		if clock.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// withoutPort strips the port from an address. Source ports vary, which would defeat the deduplication of
// errors.
func withoutPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

func (g *Gossip) alive(address string) bool {
	return slices.ContainsFunc(g.Members(), func(m Member) bool { return m.Alive && m.Address == address })
}

// Address returns the advertised gossip address of the local host.
func (g *Gossip) Address() string { return g.list.LocalNode().Address() }

// Members returns all hosts seen since Open, including the local host and dead ones, sorted by name.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.SortedFunc(maps.Values(g.members), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// Close shuts down without announcing a leave, and waits for background work to finish. It returns the error of
// memberlist's Shutdown, which only logs a failure to close the sockets.
func (g *Gossip) Close() error {
	g.stop()
	err := g.list.Shutdown()
	g.joining.Wait()
	return err
}

func (g *Gossip) updateMember(n *memberlist.Node, alive bool) {
	m := Member{Name: n.Name, Address: n.Address(), Alive: alive}
	if err := json.Unmarshal(n.Meta, &m.Tags); err != nil && len(n.Meta) > 0 {
		g.config.Log.Warn("failed to decode gossip tags", "host", n.Name, "error", err)
	}

	g.mu.Lock()
	if known, ok := g.members[n.Name]; ok && len(n.Meta) == 0 {
		m.Tags = known.Tags
	}
	g.members[n.Name] = m
	g.mu.Unlock()
}
