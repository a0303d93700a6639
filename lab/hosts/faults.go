package hosts

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"
)

// Direction selects the packets that a fault affects.
type Direction int

// Directions are relative to the first host passed to Isolate or Cut.
const (
	BothWays Direction = iota
	Outgoing           // packets the host sends
	Incoming           // packets the host receives
)

// Ports is an inclusive range of TCP and UDP ports. The zero value matches all packets.
type Ports struct{ First, Last uint16 }

// element returns an nft command that adds or deletes a set element.
func element(verb, set, value string) string {
	return fmt.Sprintf("%s element bridge lab %s { %s }", verb, set, value)
}

// Isolate cuts a host off from all others and from the clients. If nft fails, nothing has changed.
func (l *Lab) Isolate(ctx context.Context, h Host, direction Direction) error {
	var commands []string
	if direction != Incoming {
		commands = append(commands, element("add", "mute", h.Name))
	}
	if direction != Outgoing {
		commands = append(commands, element("add", "deaf", h.Name))
	}
	return l.nft(ctx, commands...)
}

// Cut drops the packets between a and others whose source or destination port matches ports. If nft fails, nothing has
// changed.
func (l *Lab) Cut(ctx context.Context, a Host, others []Host, direction Direction, ports Ports) error {
	var commands []string
	add := func(from, to Host) {
		pair := fmt.Sprintf("%s . %s", from.Address, to.Address)
		if ports == (Ports{}) {
			commands = append(commands, element("add", "cut", pair))
			return
		}
		commands = append(commands, element("add", "service", fmt.Sprintf("%s . %d-%d", pair, ports.First, ports.Last)))
	}

	for _, b := range others {
		if b.Name == a.Name {
			continue
		}
		if direction != Incoming {
			add(a, b)
		}
		if direction != Outgoing {
			add(b, a)
		}
	}

	if len(commands) == 0 {
		return nil
	}
	return l.nft(ctx, commands...)
}

// DropNewConnections drops attempts to connect to a TCP port on any address of h, as a firewall does. Established
// connections, and those from h itself, go on. If nft fails, nothing has changed.
func (l *Lab) DropNewConnections(ctx context.Context, h Host, port int) error {
	return l.nft(ctx, element("add", "firewalled", fmt.Sprintf("%s . %d", h.Name, port)))
}

// Client returns a pseudo-host that represents the clients in calls to Cut.
func (l *Lab) Client() Host { return l.client() }

// Delay adds delay plus a random duration up to jitter to packets from one data center to another. Clients
// are in the data center "outside". It fails as CutSites does.
func (l *Lab) Delay(ctx context.Context, from, to string, delay, jitter time.Duration) error {
	return l.callRouter(ctx, request{Action: "delay", From: from, To: to, Delay: delay, Jitter: jitter})
}

// CutSites drops all packets from one data center to another, in that direction only. It fails if from and to are not
// two different data centers, or if the router does not answer.
func (l *Lab) CutSites(ctx context.Context, from, to string) error {
	return l.callRouter(ctx, request{Action: "cut", From: from, To: to})
}

// SetPacketLoss drops the given percentage of packets between data centers and to and from clients. It fails only if
// the router does not answer.
func (l *Lab) SetPacketLoss(ctx context.Context, percent float64) error {
	return l.callRouter(ctx, request{Action: "lose", Percent: percent})
}

// DropLocalPackets drops the given percentage of IP packets between the hosts of each data center. If nft fails,
// nothing has changed.
func (l *Lab) DropLocalPackets(ctx context.Context, percent int) error {
	return l.nft(ctx, fmt.Sprintf("add rule bridge lab loss meta random < %d drop", int64(percent)*math.MaxUint32/100))
}

// Heal clears all faults of networks, disks and the share, and thaws all hosts. It reboots a host whose disk is dead or
// read-only, but starts no other. It stops at the first fault that it fails to clear, and may be repeated.
func (l *Lab) Heal(ctx context.Context) error {
	if err := l.healNetwork(ctx); err != nil {
		return err
	}

	for _, h := range l.Hosts() {
		if err := l.healHost(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

func (l *Lab) healHost(ctx context.Context, h Host) error {
	if h.diskFailed() {
		if err := l.Kill(ctx, h); err != nil {
			return err
		}
		if err := l.Start(ctx, h); err != nil {
			return err
		}
	}

	if err := l.unstall(h); err != nil {
		return err
	}
	if err := l.FreeDisk(h); err != nil {
		return err
	}
	if err := l.Thaw(ctx, h); err != nil || !l.Running(h) {
		return err
	}
	return l.MountShare(ctx, h)
}

func (l *Lab) healNetwork(ctx context.Context) error {
	commands := []string{"flush chain bridge lab loss"}
	for _, set := range strings.Fields("mute deaf frozen cut service firewalled") {
		commands = append(commands, "flush set bridge lab "+set)
	}
	if err := l.nft(ctx, commands...); err != nil {
		return err
	}
	return l.callRouter(ctx, request{Action: "reset"})
}
