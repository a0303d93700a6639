// Package vipguard takes a virtual IP away from a host on which it is dead or outdated, without the host's daemon or
// data disk.
//
// The daemon leaves its claims and keys in a file under /run. A separate process, the virtual IP guard, removes an
// address once nothing listens behind it, or once another host broadcasts a later claim. It never adds one.
//
// It is not part of the process of package guard, which safety depends on. That one has real-time priority, allocates
// no memory and reads nothing from the network.
package vipguard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/userfs"
)

// Orders are all that a guard knows of the installation.
type Orders struct {
	Keys   Keys    `json:"keys"`
	Claims []Claim `json:"claims"`
}

// WriteOrders atomically replaces file, which only its owner and group can read. A nil owner stands for this process.
// It fails like [durable.Options.WriteFile].
func WriteOrders(file string, owner *durable.Owner, o Orders) error {
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}

	// It is as volatile as the addresses.
	options := durable.Options{Mode: 0o640, Owner: owner, TempSuffix: ".new", SkipFileSync: true, SkipDirSync: true}
	return options.WriteFile(file, text)
}

func readOrders(file string) (o Orders, err error) {
	text, err := userfs.Own.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return o, nil
	}
	if err != nil {
		return o, err
	}
	err = json.Unmarshal(text, &o)
	return o, err
}

// Release resets the connections to an address and then removes it. In the other order the resets could not be sent,
// and a client that awaits a result would wait for its own keepalive timer, which is two hours in libpq. It fails only
// if the address stays.
func Release(a netif.Address, reason string, log *slog.Logger) error {
	addr := a.Prefix.Addr()
	if err := netif.ResetConnections(addr); err != nil {
		log.Warn("failed to reset the connections of a virtual IP before removing it", "address", addr, "error", err)
	}
	if err := netif.RemoveAddress(a); err != nil {
		return fmt.Errorf("remove %s: %w", addr, err)
	}

	_ = netif.ResetConnections(addr) // frees the backends of connections that arrived in between
	log.Info("removed virtual IP", "address", addr, "reason", reason)
	return nil
}

type guard struct {
	file   string
	log    *slog.Logger
	frames netif.Frames

	orders     Orders                       // as last read
	closedAt   map[netip.Addr]time.Duration // when the port was first seen closed, since boot
	notifiedAt time.Duration
	lastError  string
}

// Run guards the addresses that are claimed in file until ctx is done. It fails if it cannot receive frames, typically
// for lack of CAP_NET_RAW. Other errors are logged, and the work is repeated.
func Run(ctx context.Context, file string, log *slog.Logger) error {
	frames, err := netif.ListenForFrames()
	if err != nil {
		return err
	}
	defer frames.Close()
	stop := context.AfterFunc(ctx, func() { _ = frames.Close() }) // ends a Receive
	defer stop()

	g := &guard{file: file, log: log, frames: frames}
	for err == nil {
		g.report(g.check(notice{}))
		err = g.listen()
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (g *guard) report(err error) {
	if err != nil && err.Error() != g.lastError {
		g.lastError = err.Error()
		g.log.Warn("failed to guard the virtual IPs; will retry", "error", err)
	}
}

// listen acts on the notices of other hosts for one CheckInterval.
func (g *guard) listen() error {
	if err := g.frames.SetReadDeadline(time.Now().Add(CheckInterval)); err != nil {
		return err
	}

	frame := make([]byte, maxNoticeSize)
	for {
		size, link, err := g.frames.Receive(frame)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}

		if n := parseNotice(frame[:size], link); g.concerns(n) {
			g.report(g.check(n))
		}
	}
}

// concerns reports whether n is genuine and names a claimed address. All other frames cause no further work.
func (g *guard) concerns(n notice) bool {
	named := slices.ContainsFunc(g.orders.Claims, func(c Claim) bool { return n.indexes[c.Address] != 0 })
	return named && slices.ContainsFunc(slices.Concat(g.orders.Keys.Current, g.orders.Keys.Retired), n.isSignedWith)
}

// check carries out the verdict on each claimed address that the host has. n may be the zero notice.
func (g *guard) check(n notice) (err error) {
	g.orders, err = readOrders(g.file)
	if err != nil || len(g.orders.Claims) == 0 {
		g.closedAt = nil
		return err
	}

	now := clock.SinceBoot()
	g.report(g.watchPorts(now))
	noticeDue := now-g.notifiedAt >= NoticeInterval
	if len(n.indexes) == 0 && len(g.closedAt) == 0 && !noticeDue {
		return nil
	}
	present, err := netif.Addresses()
	if err != nil {
		return err
	}

	defended := map[int][]netip.Addr{}
	for _, c := range g.orders.Claims {
		a, ok := netif.FindOurs(present, c.Address)
		if !ok {
			delete(g.closedAt, c.Address) // if it returns, its service gets the full time again
			continue
		}

		switch Decide(c, g.closedFor(c, now), n.rival(c, a.Link, g.orders.Keys)) {
		case Keep:
			continue
		case Defend:
			defended[a.Link] = append(defended[a.Link], c.Address)
		case Yield:
			err = errors.Join(err, Release(a, "it has moved to another host", g.log))
		case Abandon:
			err = errors.Join(err, Release(a, fmt.Sprint("nothing listens on port ", c.Port), g.log))
		}
		// A last notice about a removed address makes its holder defend it, which corrects the clients.
		noticeDue = true
	}

	if noticeDue {
		g.notifiedAt = now
		err = errors.Join(err, Notify(g.frames, present, g.orders))
	}
	for link, addresses := range defended {
		err = errors.Join(err, announce(link, addresses))
	}
	return err
}

// watchPorts updates closedAt. If the kernel does not list the ports, none counts as closed.
func (g *guard) watchPorts(now time.Duration) error {
	var ports []int
	for _, c := range g.orders.Claims {
		ports = append(ports, c.Port)
	}

	before := g.closedAt
	g.closedAt = map[netip.Addr]time.Duration{}
	closed, err := netif.ClosedPorts(ports)
	if err != nil {
		return err
	}

	for _, c := range g.orders.Claims {
		if !closed[c.Port] {
			continue
		}
		g.closedAt[c.Address] = now
		if at, ok := before[c.Address]; ok {
			g.closedAt[c.Address] = at
		}
	}
	return nil
}

func (g *guard) closedFor(c Claim, now time.Duration) time.Duration {
	if at, ok := g.closedAt[c.Address]; ok {
		return now - at
	}
	return 0
}

func announce(index int, addresses []netip.Addr) error {
	link, err := net.InterfaceByIndex(index)
	if err != nil {
		return err
	}

	families := map[int][]netip.Addr{}
	for _, addr := range addresses {
		families[addr.BitLen()] = append(families[addr.BitLen()], addr)
	}
	for _, family := range families {
		err = errors.Join(err, netif.Announce(link, family))
	}
	return err
}
