package hosts

import (
	"bytes"
	"context"
	"net/netip"
	"sync"
)

// Suspend stops a host as Freeze does, but the packets that pass the router wait until it thaws, as they do in the TAP device of a
// virtual machine that is paused. Those within its data center are lost.
func (l *Lab) Suspend(ctx context.Context, h Host) error {
	if err := l.nft(ctx, element("add", "suspended", h.Name)); err != nil {
		return err
	}
	if err := l.callRouter(ctx, request{Action: "hold", Host: h.Address}); err != nil {
		return err
	}
	return l.stopProcesses(ctx, h)
}

// maxHeldPackets is how many packets wait for one host: the length of a TAP device's queue, by default.
const maxHeldPackets = 1000

// holdQueue keeps the packets of suspended hosts, in both directions: their kernels are the machine's, and do not stand still.
type holdQueue struct {
	mu    sync.Mutex
	hosts map[netip.Addr][]heldPacket
}

type heldPacket struct {
	line  *line
	frame []byte
}

func (h *holdQueue) hold(host netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hosts == nil {
		h.hosts = map[netip.Addr][]heldPacket{}
	}
	if _, held := h.hosts[host]; !held {
		h.hosts[host] = nil
	}
}

// release sends what has waited, before anything that comes later.
func (h *holdQueue) release(host netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	waited := h.hosts[host]
	delete(h.hosts, host)
	for _, p := range waited {
		if !h.enqueueIfHeld(p.line, p.frame) { // for the host at its other end
			p.line.send(p.frame)
		}
	}
}

// pass puts a frame on its line, unless it has to wait.
func (h *holdQueue) pass(l *line, frame []byte) {
	h.mu.Lock()
	kept := h.enqueueIfHeld(l, frame)
	h.mu.Unlock()
	if !kept {
		l.send(frame)
	}
}

func (h *holdQueue) enqueueIfHeld(l *line, frame []byte) bool {
	for _, at := range [...]int{ipSource, ipTarget} {
		host := netip.AddrFrom4([4]byte(frame[at:]))
		if waiting, held := h.hosts[host]; held {
			if len(waiting) < maxHeldPackets {
				h.hosts[host] = append(waiting, heldPacket{l, bytes.Clone(frame)})
			}
			return true
		}
	}
	return false
}
