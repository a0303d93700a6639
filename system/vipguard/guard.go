// Package vipguard takes a virtual IP away from a host on which it is dead or outdated, without the host's daemon or
// data disk.
//
// The daemon leaves its claims in a file under /run. A separate process, the virtual IP guard, removes an address once
// nothing listens behind it, or once another host broadcasts a later claim. It never adds one.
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

// WriteClaims atomically replaces the claims in file. It fails like [durable.Options.WriteFile].
func WriteClaims(file string, claims []Claim) error {
	text, err := json.Marshal(claims)
	if err != nil {
		return err
	}

	volatile := durable.Options{TempSuffix: ".new", SkipFileSync: true, SkipDirSync: true} // like the addresses
	return volatile.WriteFile(file, text)
}

func readClaims(file string) (claims []Claim, err error) {
	text, err := userfs.Own.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &claims)
	return claims, err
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

	claims     []Claim                      // as last read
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
	stop := context.AfterFunc(ctx, func() { _ = frames.Close() }) // ends a Read
	defer stop()

	g := &guard{file: file, log: log, frames: frames}
	for err == nil {
		g.report(g.check(nil))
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
		size, err := g.frames.Read(frame)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}

		rivals := parseNotice(frame[:size])
		if slices.ContainsFunc(g.claims, func(c Claim) bool { return rivals[c.Address] != 0 }) {
			g.report(g.check(rivals))
		}
	}
}

// check carries out the verdict on each claimed address that the host has. rivals is the content of a notice, or nil.
func (g *guard) check(rivals map[netip.Addr]uint64) (err error) {
	g.claims, err = readClaims(g.file)
	if err != nil || len(g.claims) == 0 {
		g.closedAt = nil
		return err
	}

	now := clock.SinceBoot()
	g.report(g.watchPorts(now))
	noticeDue := now-g.notifiedAt >= NoticeInterval
	if len(rivals) == 0 && len(g.closedAt) == 0 && !noticeDue {
		return nil
	}
	present, err := netif.Addresses()
	if err != nil {
		return err
	}

	defended := map[int][]netip.Addr{}
	for _, c := range g.claims {
		a, ok := netif.FindOurs(present, c.Address)
		if !ok {
			delete(g.closedAt, c.Address) // if it returns, its service gets the full time again
			continue
		}

		switch Decide(c, g.closedFor(c, now), rivals[c.Address]) {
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
		err = errors.Join(err, Notify(g.frames, present, g.claims))
	}
	for link, addresses := range defended {
		err = errors.Join(err, announce(link, addresses))
	}
	return err
}

// watchPorts updates closedAt. If the kernel does not list the ports, none counts as closed.
func (g *guard) watchPorts(now time.Duration) error {
	var ports []int
	for _, c := range g.claims {
		ports = append(ports, c.Port)
	}

	before := g.closedAt
	g.closedAt = map[netip.Addr]time.Duration{}
	closed, err := netif.ClosedPorts(ports)
	if err != nil {
		return err
	}

	for _, c := range g.claims {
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
