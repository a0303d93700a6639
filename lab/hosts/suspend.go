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
	if err := l.tell(ctx, request{Do: "hold", Host: h.Address}); err != nil {
		return err
	}
	return l.stopProcesses(ctx, h)
}

// heldMost is how many packets wait for one host: the length of a TAP device's queue, by default.
const heldMost = 1000

// holding keeps the packets of suspended hosts, in both directions: their kernels are the machine's, and do not stand still.
type holding struct {
	mu    sync.Mutex
	hosts map[netip.Addr][]heldPacket
}

type heldPacket struct {
	line  *line
	frame []byte
}

func (h *holding) hold(host netip.Addr) {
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
func (h *holding) release(host netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	waited := h.hosts[host]
	delete(h.hosts, host)
	for _, p := range waited {
		if !h.keeps(p.line, p.frame) { // for the host at its other end
			p.line.take(p.frame)
		}
	}
}

// pass puts a frame on its line, unless it has to wait.
func (h *holding) pass(l *line, frame []byte) {
	h.mu.Lock()
	kept := h.keeps(l, frame)
	h.mu.Unlock()
	if !kept {
		l.take(frame)
	}
}

func (h *holding) keeps(l *line, frame []byte) bool {
	for _, at := range [...]int{ipSource, ipTarget} {
		host := netip.AddrFrom4([4]byte(frame[at:]))
		if waiting, held := h.hosts[host]; held {
			if len(waiting) < heldMost {
				h.hosts[host] = append(waiting, heldPacket{l, bytes.Clone(frame)})
			}
			return true
		}
	}
	return false
}
