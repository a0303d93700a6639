package vip

import (
	"encoding/json"
	"net/netip"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/system/netif"
)

func TestListsAreCutToASection(t *testing.T) {
	for local, atLeast := range map[string]int{
		"10.0.1.100:5432": 32_000,
		"[fd00:1111:2222:3333:4444:5555:6666:7777]:15432": 10_000,
	} {
		server := netip.MustParseAddrPort(local)
		var all []netif.Connection
		for client := server.Addr().Next(); len(all) < 50_000; client = client.Next() {
			all = append(all, netif.Connection{Local: server, Remote: netip.AddrPortFrom(client, 40000)})
		}

		text, err := json.Marshal(packConnections(all))
		if err != nil || len(text) > handover.MaxSectionSize {
			t.Fatalf("%s: %d bytes, %v", local, len(text), err)
		}
		var received connectionList
		if err := json.Unmarshal(text, &received); err != nil {
			t.Fatal(err)
		}
		if got := received.to(server.Addr()); len(got) < atLeast || !slices.Equal(got, all[:len(got)]) {
			t.Errorf("%s: got %d connections, or wrong ones", local, len(got))
		}
	}
}

// Whatever another host sends, ACKs go only from the moved address to single machines.
func FuzzConnectionList(f *testing.F) {
	f.Add(`{"10.0.1.100:5432": "CgAAAZxA", "10.0.1.1:22": "CgAAAZxA"}`)
	f.Add(`{"10.0.1.100:5432": "/////5xA", "10.0.1.100:1": "CgA="}`)
	moved := netip.MustParseAddr("10.0.1.100")

	f.Fuzz(func(t *testing.T, text string) {
		var list connectionList
		_ = json.Unmarshal([]byte(text), &list)
		for _, c := range list.to(moved) {
			if c.Local.Addr() != moved || !c.Remote.Addr().Is4() || !c.Remote.Addr().IsGlobalUnicast() {
				t.Errorf("got %v", c)
			}
		}
	})
}
