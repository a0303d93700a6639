package gossip_test

import (
	"bytes"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/gossip"
)

var key = bytes.Repeat([]byte{7}, gossip.KeySize)

// freeAddress asks the kernel for a port that is free for TCP and UDP.
func freeAddress(t *testing.T, ip string) string {
	t.Helper()
	for range 20 {
		tcp, err := net.Listen("tcp", ip+":0")
		if err != nil {
			t.Fatal(err)
		}
		address := tcp.Addr().String()
		udp, err := net.ListenPacket("udp", address)
		_ = tcp.Close()
		if err == nil {
			_ = udp.Close()
			return address
		}
	}
	t.Fatal("no free port")
	return ""
}

type recorder struct {
	mu    sync.Mutex
	found []string
}

func (r *recorder) add(e *model.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found = append(r.found, e.Error())
}

func (r *recorder) has(part string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.found, func(s string) bool { return strings.Contains(s, part) })
}

func (r *recorder) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.found)
}

func open(t *testing.T, name, bind string, change func(*gossip.Config)) (*gossip.Gossip, *recorder) {
	t.Helper()
	reported := &recorder{}
	config := gossip.Config{
		Name: name, Bind: bind, Keys: [][]byte{key}, Log: slog.New(slog.DiscardHandler), OnError: reported.add,
		Tags: gossip.Tags{DataCenter: "dc-" + name, API: bind, Heartbeat: bind, Version: "1", Server: true},
	}
	if change != nil {
		change(&config)
	}
	g, err := gossip.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() })
	return g, reported
}

func find(g *gossip.Gossip, name string) gossip.Member {
	for _, m := range g.Members() {
		if m.Name == name {
			return m
		}
	}
	return gossip.Member{}
}

func TestJoinAndExchangeTags(t *testing.T) {
	t.Parallel()
	first := freeAddress(t, "127.0.0.1")
	second := freeAddress(t, "127.0.0.2")
	third := freeAddress(t, "127.0.0.3")
	joinFirst := func(c *gossip.Config) { c.Join = []string{first} }
	// Start b and c before their seed, so that they have to retry.
	b, _ := open(t, "b", second, joinFirst)
	c, _ := open(t, "c", third, joinFirst)
	a, reported := open(t, "a", first, joinFirst)
	for _, g := range []*gossip.Gossip{a, b, c} {
		eventually.True(t, "three members", func() bool {
			return len(slices.DeleteFunc(g.Members(), func(m gossip.Member) bool { return !m.Alive })) == 3
		})
	}
	if m := find(c, "b"); m.Address != second || m.Tags.DataCenter != "dc-b" || !m.Tags.Server || m.Tags.API != second {
		t.Errorf("%+v", m)
	}
	if n := reported.count(); n != 0 {
		t.Error(reported.found)
	}
}

func TestKeyMismatchIsReported(t *testing.T) {
	t.Parallel()
	first := freeAddress(t, "127.0.0.1")
	a, reported := open(t, "a", first, nil)
	b, theirs := open(t, "b", freeAddress(t, "127.0.0.2"), func(c *gossip.Config) {
		c.Join = []string{first}
		c.Keys = [][]byte{bytes.Repeat([]byte{8}, gossip.KeySize)}
	})
	eventually.True(t, "both hosts report the key mismatch", func() bool {
		return reported.has("the gossip key of 127.0.0.") &&
			theirs.has("the gossip key of 127.0.0.1 differs from the local key")
	})
	if len(a.Members()) != 1 || len(b.Members()) != 1 {
		t.Error(a.Members(), b.Members())
	}
}

func TestDuplicateHostName(t *testing.T) {
	t.Parallel()
	first := freeAddress(t, "127.0.0.1")
	_, reported := open(t, "same", first, nil)
	open(t, "same", freeAddress(t, "127.0.0.2"), func(c *gossip.Config) { c.Join = []string{first} })
	eventually.True(t, "conflict", func() bool { return reported.has("duplicate host name same") })
	if n := reported.count(); n != 1 {
		t.Errorf("conflict reported %d times, want 1", n)
	}
}

func TestOpenErrors(t *testing.T) {
	t.Parallel()
	good := gossip.Config{Name: "a", Bind: "127.0.0.1:0", Keys: [][]byte{key}, Log: slog.New(slog.DiscardHandler)}
	for what, change := range map[string]func(*gossip.Config){
		"gossip key has 3 bytes": func(c *gossip.Config) { c.Keys = [][]byte{[]byte("abc")} },
		"requires a host name":   func(c *gossip.Config) { c.Name = "" },
		"not an address":         func(c *gossip.Config) { c.Bind = "localhost:1" },
		"tags have":              func(c *gossip.Config) { c.Tags.DataCenter = strings.Repeat("x", 600) },
		"in use by another": func(c *gossip.Config) {
			held, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = held.Close() })
			c.Bind = held.Addr().String()
		},
	} {
		config := good
		change(&config)
		if _, err := gossip.Open(config); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// Hosts stay connected while they rotate keys one at a time. Afterwards the old key is rejected.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	fresh := bytes.Repeat([]byte{9}, gossip.KeySize)
	first := freeAddress(t, "127.0.0.1")
	second := freeAddress(t, "127.0.0.2")
	third := freeAddress(t, "127.0.0.3")
	joinFirst := func(c *gossip.Config) { c.Join = []string{first} }
	a, reported := open(t, "a", first, nil)
	b, _ := open(t, "b", second, joinFirst)
	eventually.True(t, "b joins", func() bool { return find(a, "b").Alive })
	for _, step := range [][][]byte{{key, fresh}, {fresh, key}, {fresh}} {
		for _, g := range []*gossip.Gossip{a, b} {
			if err := g.SetKeys(step); err != nil {
				t.Fatal(err)
			}
		}
	}
	open(t, "d", freeAddress(t, "127.0.0.4"), func(c *gossip.Config) {
		c.Join = []string{second}
		c.Keys = [][]byte{fresh}
	})
	eventually.True(t, "a learns of d through b", func() bool { return find(a, "d").Alive })
	_, _ = open(t, "c", third, joinFirst)
	eventually.True(t, "c is refused", func() bool { return reported.has("differs from the local key") })
	if find(a, "c").Alive {
		t.Error("the old key is still accepted")
	}
	if err := a.SetKeys([][]byte{{1}}); err == nil {
		t.Error("a short key is accepted")
	}
}
