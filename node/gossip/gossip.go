// Package gossip lets daemons find each other: every host spreads who and where it is, and who is
// alive, over an encrypted memberlist. What it says is a hint for connecting, never a reason to
// change leadership.
package gossip

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/pgctl/pgctl/node/model"
)

const (
	// KeySize is the length of the key in bytes: AES-256.
	KeySize        = 32
	minJoinBackoff = 200 * time.Millisecond
	maxJoinBackoff = 10 * time.Second
	rejoinInterval = 30 * time.Second
)

// Tags is what a host says about itself. Encoded it must stay below 512 bytes.
type Tags struct {
	DataCenter string `json:"d"`
	API        string `json:"a"`           // host:port
	Heartbeat  string `json:"h"`           // host:port (UDP)
	Raft       string `json:"r,omitempty"` // host:port; servers only
	Version    string `json:"v"`           // of pgctl
	Server     bool   `json:"s,omitempty"`
}

// Member is a host of the group, ourselves included.
type Member struct {
	Name    string
	Address string // host:port of its gossip
	Alive   bool   // false: it left, or could not be reached
	Tags    Tags
}

// Config says how to take part.
type Config struct {
	Name      string   // of our host; unique in the group
	Bind      string   // ip:port, TCP and UDP
	Advertise string   // ip:port under which others reach us; empty: Bind
	Keys      [][]byte // KeySize bytes each, the same on every host: the one to send with, and others to accept
	Join      []string // any known addresses of the group; our own among them is harmless
	Tags      Tags
	Log       *slog.Logger
	// OnError, if set, takes what an operator must see: another key, two hosts of one name. It gets
	// each of them at most once a minute.
	OnError func(*model.Error)
}

// Gossip is our part in the group.
type Gossip struct {
	config  Config
	list    *memberlist.Memberlist
	keys    *memberlist.Keyring
	stop    context.CancelFunc
	joining sync.WaitGroup
	errors  *errorReporter

	mu      sync.Mutex
	tags    []byte // encoded
	members map[string]Member
}

// Open begins to take part: it listens at once and joins in the background, again and again until
// somebody was reached, and later whenever we are alone.
func Open(config Config) (*Gossip, error) {
	settings, err := memberlistConfig(config)
	if err != nil {
		return nil, err
	}
	g := &Gossip{
		config: config, members: map[string]Member{},
		errors: &errorReporter{lastReported: map[string]time.Time{}, onError: config.OnError, log: config.Log},
	}
	if err := g.setTags(config.Tags); err != nil {
		return nil, err
	}
	events := &delegate{g}
	settings.Delegate, settings.Events, settings.Conflict = events, events, events
	settings.Logger = log.New(&logWriter{log: config.Log, errors: g.errors}, "", 0)
	g.keys = settings.Keyring
	if g.list, err = memberlist.Create(settings); err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "gossip: %v", err).
			WithHint("another daemon on this address, or an address that is not this host's?")
	}
	ctx, cancel := context.WithCancel(context.Background())
	g.stop = cancel
	g.joining.Go(func() { g.joinLoop(ctx) })
	return g, nil
}

func memberlistConfig(config Config) (*memberlist.Config, error) {
	if err := checkKeys(config.Keys); err != nil {
		return nil, err
	}
	if config.Name == "" {
		return nil, model.Errorf(model.CodeInvalid, "gossip needs the host's name").At("name")
	}
	advertise := config.Advertise
	if advertise == "" {
		advertise = config.Bind
	}
	bindIP, bindPort, err1 := splitIPPort(config.Bind)
	ip, port, err2 := splitIPPort(advertise)
	if err1 != nil || err2 != nil {
		return nil, model.Errorf(model.CodeInvalid, "%q or %q is not an address ip:port", config.Bind, advertise).
			At("gossip address")
	}
	settings := memberlist.DefaultLANConfig()
	settings.Name = config.Name
	settings.BindAddr, settings.BindPort = bindIP, bindPort
	settings.AdvertiseAddr, settings.AdvertisePort = ip, port
	keyring, err := memberlist.NewKeyring(config.Keys, config.Keys[0])
	if err != nil {
		return nil, err
	}
	settings.Keyring = keyring
	settings.EnableCompression = false // of some hundred bytes; it costs more than all the rest
	settings.TCPTimeout = 3 * time.Second
	settings.GossipInterval = time.Second // not more often: news are rare, and idle daemons should sleep
	settings.ProbeInterval = 3 * time.Second
	settings.DeadNodeReclaimTime = time.Second // a host may come back under another address
	return settings, nil
}

func checkKeys(keys [][]byte) error {
	for _, key := range keys {
		if len(key) != KeySize {
			return model.Errorf(model.CodeInvalid, "the gossip key has %d bytes instead of %d", len(key), KeySize).At("gossip key")
		}
	}
	if len(keys) == 0 {
		return model.Errorf(model.CodeInvalid, "gossip needs a key").At("gossip key")
	}
	return nil
}

// SetKeys replaces the keys: the first is sent with, all are accepted.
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
	for _, old := range g.keys.GetKeys() {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			if err := g.keys.RemoveKey(old); err != nil {
				return err
			}
		}
	}
	return nil
}

func splitIPPort(address string) (ip string, port int, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	if net.ParseIP(host) == nil {
		return "", 0, fmt.Errorf("%q is not an IP", host)
	}
	port, err = strconv.Atoi(text)
	return host, port, err
}

// joinLoop reaches out to every known address that is not a living member's, those of servers that were seen among them: often
// until somebody was reached, seldom later, which heals a group whose halves have given each other up.
func (g *Gossip) joinLoop(ctx context.Context) {
	wait := minJoinBackoff
	for {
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
			if _, err := g.list.Join([]string{address}); err != nil && !g.errors.reportKeyMismatch(err.Error(), withoutPort(address)) {
				text := strings.Join(strings.Fields(err.Error()), " ") // it comes in several lines
				g.config.Log.Debug("gossip: not reached", "address", address, "error", text)
			}
		}
		wait = min(2*wait, maxJoinBackoff)
		if g.list.NumMembers() > 1 {
			wait = rejoinInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// withoutPort is how a host is named in messages: the port that it comes from differs each time.
func withoutPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

func (g *Gossip) alive(address string) bool {
	return slices.ContainsFunc(g.Members(), func(m Member) bool { return m.Alive && m.Address == address })
}

// Address is ours, as others know it.
func (g *Gossip) Address() string { return g.list.LocalNode().Address() }

// Members lists everybody who was ever seen since we started, sorted by name.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := make([]Member, 0, len(g.members))
	for _, m := range g.members {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (g *Gossip) setTags(tags Tags) error {
	encoded, err := json.Marshal(tags)
	if err == nil && len(encoded) > memberlist.MetaMaxSize {
		err = model.Errorf(model.CodeInvalid, "the host's tags have %d bytes, the limit is %d",
			len(encoded), memberlist.MetaMaxSize).WithHint("shorten the name of the data center")
	}
	if err == nil {
		g.mu.Lock()
		g.tags = encoded
		g.mu.Unlock()
	}
	return err
}

// Close stops without a word to the others and waits for everything that runs.
func (g *Gossip) Close() error {
	g.stop()
	err := g.list.Shutdown()
	g.joining.Wait()
	return err
}

func (g *Gossip) updateMember(n *memberlist.Node, alive bool) {
	m := Member{Name: n.Name, Address: n.Address(), Alive: alive}
	if err := json.Unmarshal(n.Meta, &m.Tags); err != nil && len(n.Meta) > 0 {
		g.config.Log.Warn("gossip: a host's tags cannot be read", "host", n.Name, "error", err)
	}
	g.mu.Lock()
	if known, ok := g.members[n.Name]; ok && len(n.Meta) == 0 {
		m.Tags = known.Tags
	}
	g.members[n.Name] = m
	g.mu.Unlock()
}
