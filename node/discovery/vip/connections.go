package vip

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/system/netif"
)

// connectionsSection has the connections to a cluster's virtual IPs.
var connectionsSection = handover.Section[connectionList]{Name: "connections"}

// A connectionList has the remote ends of TCP connections by their local end. Each is an address of the same family
// and a port, in network byte order.
type connectionList map[netip.AddrPort][]byte

const (
	portSize = 2
	// listBudget is the number of bytes that fit into a section after base64: 32,000 IPv4 or 10,000 IPv6 connections.
	listBudget = handover.MaxSectionSize / 4 * 3
	// localEndCost is at least what a local end takes of listBudget.
	localEndCost = 64
)

// packConnections lists as many of the connections as fit into a section.
func packConnections(connections []netif.Connection) connectionList {
	list := connectionList{}
	size := 0
	for _, c := range connections {
		remote := binary.BigEndian.AppendUint16(c.Remote.Addr().AsSlice(), c.Remote.Port())
		size += len(remote)
		if list[c.Local] == nil {
			size += localEndCost
		}
		if size > listBudget {
			break
		}
		list[c.Local] = append(list[c.Local], remote...)
	}
	return list
}

// to returns the connections to addr. It ignores what cannot be a client.
func (l connectionList) to(addr netip.Addr) (connections []netif.Connection) {
	addressSize := addr.BitLen() / 8
	for local, remotes := range l {
		if local.Addr() != addr || len(remotes)%(addressSize+portSize) != 0 {
			continue
		}

		for remote := range slices.Chunk(remotes, addressSize+portSize) {
			client, _ := netip.AddrFromSlice(remote[:addressSize])
			port := binary.BigEndian.Uint16(remote[addressSize:])
			if client.IsGlobalUnicast() {
				connections = append(connections, netif.Connection{Local: local, Remote: netip.AddrPortFrom(client, port)})
			}
		}
	}
	return connections
}

// orphans returns those of the listed connections that are not among live, which is sorted. It reorders listed.
func orphans(listed, live []netif.Connection) []netif.Connection {
	slices.SortFunc(listed, netif.Connection.Compare)
	return slices.DeleteFunc(slices.Compact(listed), func(c netif.Connection) bool {
		_, isLive := slices.BinarySearchFunc(live, c, netif.Connection.Compare)
		return isLive
	})
}
