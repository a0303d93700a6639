package hosts

import (
	"bytes"
	"context"
	"net/netip"
	"sync"
)

// Suspend is like Freeze, but routed packets are queued until Thaw, as in the TAP device of a paused virtual
// machine. Packets within the host's data center are dropped. It fails as Freeze does, or if the router does not
// answer.
func (l *Lab) Suspend(ctx context.Context, h Host) error {
	if err := l.nft(ctx, element("add", "suspended", h.Name)); err != nil {
		return err
	}
	if err := l.callRouter(ctx, request{Action: "hold", Host: h.Address}); err != nil {
		return err
	}
	return l.FreezeProcesses(ctx, h)
}

// maxHeldPackets is the queue limit per host. It equals the default queue length of a TAP device.
const maxHeldPackets = 1000

// holdQueue buffers the packets of suspended hosts. It holds both directions, because the shared kernel keeps
// sending on their behalf.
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

// release sends the host's queued packets ahead of any new ones.
func (h *holdQueue) release(host netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	waited := h.hosts[host]
	delete(h.hosts, host)
	for _, p := range waited {
		if !h.enqueueIfHeld(p.line, p.frame) { // the peer may be suspended too
			p.line.send(p.frame)
		}
	}
}

// pass sends a frame on l unless its source or destination is suspended.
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
