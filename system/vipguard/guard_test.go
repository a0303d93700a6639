package vipguard

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/system/netif"
)

const isolatedEnv = "PGCTL_VIPGUARD_TEST_ISOLATED"

var (
	guarded = netip.MustParseAddr("192.0.2.10")
	// marker is taken away after each notice under test, which shows that the guard has read that.
	marker = netip.MustParseAddr("192.0.2.11")
)

// A guard has a claim with the index 5 on a0, whose peer is a1. b0 and b1 are another network.
func TestWhichNoticesCount(t *testing.T) {
	if os.Getenv(isolatedEnv) == "" {
		runIsolated(t)
		return
	}
	for _, network := range []string{"a", "b"} {
		ip(t, "link add "+network+"0 up type veth peer "+network+"1")
		ip(t, "link set "+network+"1 up")
	}
	eventually.True(t, "the links are up", func() bool { return strings.Count(ip(t, "link"), "state UP") == 4 })

	notice := func(index uint64, keys Keys) []byte {
		return encodeNotice([]Claim{{Address: guarded, Index: index}}, keys)
	}
	key := keysOf("a", "")
	raised := notice(4, key)
	raised[len(noticeMagic)+entrySize] = 6

	for name, c := range map[string]struct {
		keys    Keys // of the guard
		link    string
		frame   []byte
		removes bool
	}{
		"a later claim":                     {key, "a1", notice(6, key), true},
		"from another network":              {key, "b1", notice(6, key), false},
		"without a MAC":                     {key, "a1", notice(6, Keys{}), false},
		"of another installation":           {key, "a1", notice(6, keysOf("x", "y")), false},
		"an earlier claim, again":           {key, "a1", notice(4, key), false},
		"the guard's own claim, again":      {key, "a1", notice(5, key), false},
		"an earlier claim with a new index": {key, "a1", raised, false},
		"the sender is a step ahead":        {keysOf("ab", ""), "a1", notice(6, keysOf("ba", "")), true},
		"the sender is a step behind":       {keysOf("b", "a"), "a1", notice(6, keysOf("ba", "")), true},
		"the guard has missed rotations":    {key, "a1", notice(6, keysOf("c", "ba")), true},
		"with a replaced key":               {keysOf("b", "a"), "a1", notice(6, key), false},
	} {
		t.Run(name, func(t *testing.T) {
			frames := startGuard(t, c.keys)
			eventually.True(t, "the marker is removed", func() bool {
				must(t, frames.Broadcast(indexOf(t, c.link), c.frame))
				must(t, frames.Broadcast(indexOf(t, "a1"), encodeNotice([]Claim{{Address: marker, Index: 6}}, c.keys)))
				return !has(t, marker)
			})

			// The guard may have started between the two frames.
			must(t, netif.AddAddress(indexOf(t, "a0"), marker))
			must(t, frames.Broadcast(indexOf(t, c.link), c.frame))
			must(t, frames.Broadcast(indexOf(t, "a1"), encodeNotice([]Claim{{Address: marker, Index: 6}}, c.keys)))
			eventually.True(t, "the marker is removed again", func() bool { return !has(t, marker) })
			if removed := !has(t, guarded); removed != c.removes {
				t.Errorf("address removed: %v, want %v", removed, c.removes)
			}
		})
	}
}

// runIsolated runs the test again in a new network namespace.
func runIsolated(t *testing.T) {
	unshare := []string{"--net"}
	if os.Getuid() != 0 {
		unshare = append(unshare, "--map-root-user")
	}
	probe := slices.Concat(unshare, strings.Fields("ip link add type veth"))
	if out, err := exec.Command("unshare", probe...).CombinedOutput(); err != nil {
		t.Skipf("cannot create a network namespace with a veth pair: %v: %s", err, out)
	}

	c := exec.Command("unshare", append(unshare, os.Args[0], "-test.run=^"+t.Name()+"$")...)
	c.Env = append(os.Environ(), isolatedEnv+"=1")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// startGuard adds and guards both addresses until the test ends, and returns a socket for notices.
func startGuard(t *testing.T, keys Keys) netif.Frames {
	listener, err := net.ListenTCP("tcp4", nil)
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })

	ip(t, "-4 address flush dev a0")
	orders := Orders{Keys: keys}
	for _, address := range []netip.Addr{guarded, marker} {
		must(t, netif.AddAddress(indexOf(t, "a0"), address))
		orders.Claims = append(orders.Claims, Claim{Address: address, Port: listener.Addr().(*net.TCPAddr).Port, Index: 5})
	}
	file := filepath.Join(t.TempDir(), "orders")
	must(t, WriteOrders(file, nil, orders))

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := Run(ctx, file, slog.New(slog.DiscardHandler)); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	t.Cleanup(cancel)

	frames, err := netif.OpenFrames()
	must(t, err)
	t.Cleanup(func() { _ = frames.Close() })
	return frames
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func ip(t *testing.T, args string) string {
	t.Helper()
	out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v: %s", args, err, out)
	}
	return string(out)
}

func indexOf(t *testing.T, name string) int {
	link, err := net.InterfaceByName(name)
	must(t, err)
	return link.Index
}

func has(t *testing.T, address netip.Addr) bool {
	present, err := netif.Addresses()
	must(t, err)
	_, ok := netif.FindOurs(present, address)
	return ok
}
