// Package vip provides virtual IPs: addresses that move between the hosts of a subnet, so that clients need only one.
//
// The Allocator runs on the Raft leader. It takes addresses from the pools and chooses the holders of replica and
// pooler addresses. The Holder runs on every host and makes its interfaces match the store. The primary's address
// follows the Leadership record directly, so it arrives before the new primary opens.
//
// Data safety never depends on a virtual IP. A client that reaches the wrong host finds a standby, or a former
// primary that cannot acknowledge commits.
package vip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/system/netif"
)

const (
	// checkInterval is the time between checks that the held addresses are present and have no other owner.
	checkInterval = time.Second
	// repeats is the number of checks that repeat the announcement of a new address, in case it was lost.
	repeats   = 3
	probeWait = 200 * time.Millisecond
	// probeAttempts is the number of unanswered probes after which an address counts as unused.
	probeAttempts = 3
	// maxStoreAge is the age of the local state from which a host stops defending its addresses. It may be the
	// stale holder.
	maxStoreAge = 3 * time.Second
	// conflictEventInterval is the minimum time between events about the same address.
	conflictEventInterval = time.Hour
)

// Store is the part of *raftstore.Store that a Holder uses.
type Store interface {
	State() *raftstore.State
	Age() time.Duration
}

// Holder adds and removes the virtual IPs of one host. They stay in place while the daemon is not running.
type Holder struct {
	Host        string
	Store       Store
	RecordEvent func(model.Event) // may block
	Log         *slog.Logger

	clean    bool                     // no address is held; used only by hold
	reported map[string]time.Duration // time of the last event by kind and address; used only by defend

	mu         sync.Mutex
	unrepeated map[netip.Addr]int // announcements that remain to be repeated
	failures   map[netip.Addr]error
}

// claim is a virtual IP that belongs on this host.
type claim struct {
	model.VirtualIP
	cluster string
	addr    netip.Addr
	// keepOnly is set during an election, in which the address stays wherever it is. Its clients are then refused
	// instead of timing out.
	keepOnly bool
}

// claims returns the virtual IPs that belong on this host.
func (h *Holder) claims(state *raftstore.State) (all []claim) {
	self, _ := state.Host(h.Host)
	for i := range state.InstancesOf(h.Host) {
		c, _ := state.Cluster(i.Cluster)
		for _, v := range c.Status.VirtualIPs {
			l, _ := state.Leadership(c.Name)
			addr, err := netip.ParseAddr(v.Address)
			primary := v.Service == model.ServicePrimary
			if err != nil || i.Desired == model.DesiredStopped || primary && !slices.Contains(self.Subnets, v.Subnet) {
				continue
			}

			switch {
			case primary && (l.Primary == "" || l.Phase == model.Unknown):
				all = append(all, claim{VirtualIP: v, cluster: c.Name, addr: addr, keepOnly: true})
			case primary && l.Primary == i.Incarnation, v.Host == h.Host:
				all = append(all, claim{VirtualIP: v, cluster: c.Name, addr: addr})
			}
		}
	}
	return all
}

// Controller returns the host controller that keeps the addresses in line with the store, which must have caught up.
// Their defense is slow, so it has a key of its own.
func (h *Holder) Controller() service.Controller {
	h.unrepeated = map[netip.Addr]int{}
	h.reported = map[string]time.Duration{}

	defense := service.Key{Name: "defense"}
	topic := raftstore.HostTopic(h.Host)
	return service.Controller{
		Name:       "virtual-ips",
		Topics:     []raftstore.Topic{topic},
		MaxBackoff: checkInterval,
		Keys:       func(state *raftstore.State) service.Keys { return service.Keys{{}: state.Changed(topic), defense: 0} },
		Reconcile: func(_ context.Context, key service.Key) (time.Duration, error) {
			if key == defense {
				return checkInterval, h.defend()
			}
			return h.hold()
		},
	}
}

func (h *Holder) hold() (again time.Duration, err error) {
	claims := h.claims(h.Store.State())
	if len(claims) == 0 && h.clean {
		return 0, nil
	}
	err = h.apply(claims)
	h.clean = len(claims) == 0 && err == nil
	return checkInterval, err
}

// apply adds and announces the claimed addresses, and removes pgctl's others. A failure affects only its address.
func (h *Holder) apply(claims []claim) error {
	present, err := netif.Addresses()
	if err != nil {
		return err
	}

	var added []claim
	failures := map[netip.Addr]error{}
	for _, c := range claims {
		if c.keepOnly || holds(present, c.addr) {
			continue
		}
		link, failure := netif.InterfaceIn(present, c.Subnet)
		if failure == nil {
			failure = netif.AddAddress(link.Index, c.addr)
		}
		if failure != nil {
			failures[c.addr] = failure
			err = errors.Join(err, fmt.Errorf("add %s: %w", c.addr, failure))
			continue
		}
		h.Log.Info("added virtual IP", "cluster", c.cluster, "service", c.Service, "address", c.addr)
		added = append(added, c)
	}
	err = errors.Join(err, forEachLink(present, added, netif.Announce))

	h.mu.Lock()
	h.failures = failures
	for _, c := range added {
		h.unrepeated[c.addr] = repeats
	}
	h.mu.Unlock()

	for _, a := range present {
		if a.Ours && !slices.ContainsFunc(claims, func(c claim) bool { return c.addr == a.Prefix.Addr() }) {
			err = errors.Join(err, h.release(a))
		}
	}
	return err
}

func holds(present []netif.Address, addr netip.Addr) bool {
	return slices.ContainsFunc(present, func(a netif.Address) bool { return a.Ours && a.Prefix.Addr() == addr })
}

// release resets the connections to an address and then removes it. In the other order the resets could not be sent,
// and a client that awaits a result would wait for its own keepalive timer, which is two hours in libpq.
func (h *Holder) release(a netif.Address) error {
	addr := a.Prefix.Addr()
	if err := netif.ResetConnections(addr); err != nil {
		h.Log.Warn("failed to reset the connections of a virtual IP before removing it", "address", addr, "error", err)
	}
	if err := netif.RemoveAddress(a.Link, addr); err != nil {
		return fmt.Errorf("remove %s: %w", addr, err)
	}
	_ = netif.ResetConnections(addr) // frees the backends of connections that arrived in between
	h.Log.Info("removed virtual IP", "address", addr)
	return nil
}

// forEachLink groups claims by subnet and calls do with each group's interface and addresses.
func forEachLink(present []netif.Address, claims []claim, do func(*net.Interface, []netip.Addr) error) (err error) {
	groups := map[string][]netip.Addr{}
	for _, c := range claims {
		groups[c.Subnet] = append(groups[c.Subnet], c.addr)
	}

	for subnet, addresses := range groups {
		link, failure := netif.InterfaceIn(present, subnet)
		if failure == nil {
			failure = do(link, addresses)
		}
		err = errors.Join(err, failure)
	}
	return err
}

// defend announces an address again whenever another machine answers for it, typically a former holder that is cut
// off from the Raft servers or whose daemon is down. It also records the events, which can block.
func (h *Holder) defend() error {
	claims := h.claims(h.Store.State())
	if len(claims) == 0 || h.Store.Age() > maxStoreAge {
		return nil
	}

	rivals, err := h.reannounce(claims)
	h.mu.Lock()
	failures := h.failures
	h.mu.Unlock()

	for _, c := range claims {
		if owner, found := rivals[c.addr]; found {
			h.report(c, model.SeverityWarning, "vip.conflict",
				fmt.Sprintf("the machine with MAC address %s also answers for it; announced it again", owner))
		}
		if failure := failures[c.addr]; failure != nil {
			h.report(c, model.SeverityError, "vip.failed", "cannot add the address: "+failure.Error())
		}
	}
	return err
}

func (h *Holder) report(c claim, severity model.Severity, kind, problem string) {
	if at, ok := h.reported[kind+c.Address]; !ok || clock.SinceBoot()-at > conflictEventInterval {
		h.reported[kind+c.Address] = clock.SinceBoot()
		h.RecordEvent(model.Event{
			Severity: severity, Cluster: c.cluster, Host: h.Host, Kind: kind,
			Message: fmt.Sprintf("virtual IP %s on %s: %s", c.Address, h.Host, problem),
		})
	}
}

// reannounce announces the held addresses that are new or have another owner, and returns those owners.
func (h *Holder) reannounce(claims []claim) (rivals map[netip.Addr]net.HardwareAddr, err error) {
	present, err := netif.Addresses()
	if err != nil {
		return nil, err
	}

	idle := func(c claim) bool { return c.keepOnly || !holds(present, c.addr) }
	rivals = map[netip.Addr]net.HardwareAddr{}
	err = forEachLink(present, slices.DeleteFunc(slices.Clone(claims), idle),
		func(link *net.Interface, addresses []netip.Addr) error {
			owners, err := netif.Probe(link, addresses, probeWait)
			maps.Copy(rivals, owners)
			return err
		})

	var due []claim
	claims = slices.DeleteFunc(h.claims(h.Store.State()), idle) // it may have moved during the probe
	h.mu.Lock()
	for _, c := range claims {
		if _, contested := rivals[c.addr]; contested || h.unrepeated[c.addr] > 0 {
			due = append(due, c)
		}
		h.unrepeated[c.addr]--
		if h.unrepeated[c.addr] <= 0 {
			delete(h.unrepeated, c.addr)
		}
	}
	h.mu.Unlock()

	return rivals, errors.Join(err, forEachLink(present, due, netif.Announce))
}

// MethodProbe is the RPC that Probe serves.
const MethodProbe = "probe-address"

// ProbeRequest asks whether any of some addresses in a subnet are in use.
type ProbeRequest struct {
	Subnet    string       `json:"subnet"`
	Addresses []netip.Addr `json:"addresses"`
}

// Probe returns the requested addresses that are in use, each with a description of its owner. It returns CodeInvalid
// unless there are 1 to probeBatch addresses, all in the subnet. It also fails if this host has no Ethernet interface
// in the subnet, or lacks CAP_NET_RAW.
func Probe(_ context.Context, _ string, request ProbeRequest) (map[netip.Addr]string, error) {
	subnet, _ := netip.ParsePrefix(request.Subnet)
	outside := func(a netip.Addr) bool { return !subnet.Contains(a) }
	if n := len(request.Addresses); n == 0 || n > probeBatch || slices.ContainsFunc(request.Addresses, outside) {
		return nil, model.Invalid("addresses", "must be 1 to %d addresses in the subnet", probeBatch)
	}

	present, err := netif.Addresses()
	if err != nil {
		return nil, err
	}
	link, err := netif.InterfaceIn(present, request.Subnet)
	if err != nil {
		return nil, err
	}

	used := map[netip.Addr]string{}
	for range probeAttempts {
		owners, err := netif.Probe(link, request.Addresses, probeWait)
		if err != nil {
			return nil, err
		}
		for addr, owner := range owners {
			used[addr] = "the machine with MAC address " + owner.String()
		}
	}

	for _, a := range present {
		if slices.Contains(request.Addresses, a.Prefix.Addr()) {
			used[a.Prefix.Addr()] = "the probing host itself"
		}
	}
	return used, nil
}
