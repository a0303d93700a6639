package node

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// heartbeatReply is a server's reply to a heartbeat. Only the Raft leader grants leases.
type heartbeatReply struct {
	Granted uint64                 `json:"granted,omitempty"` // sequence number of the heartbeat the leases start at
	Leases  map[string]model.Epoch `json:"leases,omitempty"`  // by cluster
	Resend  bool                   `json:"resend,omitempty"`  // the server lacks the content of a report
}

// sentHeartbeat records when a heartbeat was sent. A lease runs from that time, not from receipt of the
// grant.
type sentHeartbeat struct {
	number uint64
	at     model.Instant
}

const heartbeatHistory = 64 // 19 s of regular heartbeats; a lease lasts 5 s

// runHeartbeats sends a heartbeat to all servers periodically and whenever a report changes.
func (n *Node) runHeartbeats(ctx context.Context) {
	for {
		n.heartbeatLiveness.checkIn()
		payloads := n.sendHeartbeat()
		// The gap coalesces changes that arrive together. It grows with the cost of a heartbeat.
		minGap := min(max(5*time.Millisecond, time.Duration(payloads)*time.Millisecond), ha.TickInterval/2)
		minGap = n.Budget.Relax(minGap)
		sent := n.Clock()

		if !sleep(ctx, n.untilNext(ha.HeartbeatInterval), n.wakeHeartbeat) {
			return
		}
		if early := minGap - (n.Clock() - sent); early > 0 && !sleep(ctx, early, nil) {
			return
		}
	}
}

// runKeepalives sends empty "no change" heartbeats between the regular ones while a local primary is taking
// writes. This speeds up failure detection without waking idle hosts more often.
func (n *Node) runKeepalives(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wakeKeepalive:
		}

		for range ha.HeartbeatInterval/ha.TickInterval - 1 {
			if !sleep(ctx, n.untilNext(ha.TickInterval), nil) {
				return
			}
			n.send(n.Clock(), nil)
		}
	}
}

// sendHeartbeat sends the reports of all agents, and returns the number of payloads.
func (n *Node) sendHeartbeat() int {
	// A host that hears nothing from the servers would not receive their requests either.
	complete := n.resendReports.Swap(false) || n.Store.Age() > ha.MaxStoreAge
	storeAge := n.storeAge()
	now := n.Clock()

	n.mu.Lock()
	payloads := make([][]byte, 0, len(n.agents)+1)
	for _, a := range n.agents {
		payload, writing, err := a.heartbeatPayload(now, storeAge, complete)
		if err == nil {
			payloads = append(payloads, payload)
		}
		if writing {
			notify(n.wakeKeepalive)
		}
	}
	refreshed := n.refreshed
	n.refreshed = nil
	n.mu.Unlock()

	if len(payloads) == 0 {
		payloads = append(payloads, []byte("{}")) // a host without instances sends heartbeats too
	}
	n.send(now, payloads)
	for _, sent := range refreshed {
		close(sent)
	}
	return len(payloads)
}

// send sends one heartbeat and records now as its send time.
func (n *Node) send(now time.Duration, payloads [][]byte) {
	number, err := n.sender.Send(payloads, n.heartbeatTargets())
	if err != nil {
		n.Log.Debug("failed to send heartbeat", "error", err)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.detectHostPause(now)
	n.sent = append(n.sent, sentHeartbeat{number, model.Instant{Boot: n.BootID, Up: now}})
	if len(n.sent) > heartbeatHistory {
		n.sent = n.sent[1:]
	}
}

// storeAge returns the time since the last contact with a server, counted at most from the daemon's start or
// the host's last pause. Without that bound, a restart or pause would close or depose a healthy primary.
func (n *Node) storeAge() time.Duration {
	age := n.Store.Age()
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.Clock()
	n.detectHostPause(now)
	return min(age, now-n.awakeSince)
}

// detectHostPause resets awakeSince if no heartbeat was sent for ha.CheckInterval. The caller must hold mu.
func (n *Node) detectHostPause(now time.Duration) {
	if last := len(n.sent); last > 0 && now-n.sent[last-1].at.Up > ha.CheckInterval {
		n.awakeSince = now
	}
}

// heartbeatTargets returns the heartbeat addresses of all servers.
func (n *Node) heartbeatTargets() []netip.AddrPort {
	var targets []netip.AddrPort
	for host := range n.Store.State().Hosts() {
		if !host.Server {
			continue
		}
		if address, err := netip.ParseAddrPort(host.Heartbeat); err == nil {
			targets = append(targets, address)
		}
	}
	return targets
}

// HandleHeartbeat records one heartbeat datagram from host and returns the reply to send, or nil. Each
// payload is an encoded ha.Report; malformed ones are ignored. A datagram without payloads is a
// keepalive. Calls must not overlap.
func (n *Node) HandleHeartbeat(host string, number uint64, payloads [][]byte) []byte {
	var reports []ha.Report // nil for a keepalive
	if len(payloads) > 0 {
		n.decoded = slices.Grow(n.decoded, len(payloads))
		reports = n.decoded
	}
	if n.decoders[host] == nil {
		n.decoders[host] = newReportDecoder()
	}

	resend := false
	for _, p := range payloads {
		r, missing := n.decoders[host].decode(p)
		resend = resend || missing
		if r.Instance != "" {
			reports = append(reports, r)
		}
	}

	n.Observer.tick(n.Clock())
	if n.Observer.record(host, number, reports) {
		notify(n.wakeController)
	}

	reply := n.Observer.takeReply(host)
	reply.Resend = resend
	if reply.Granted == 0 && !resend {
		return nil
	}
	data, err := json.Marshal(reply)
	if err != nil {
		return nil
	}
	return data
}

// HandleHeartbeatReply applies the lease grants and requests in a server's reply. It ignores malformed replies and
// grants for heartbeats that this process did not send recently.
func (n *Node) HandleHeartbeatReply(payload []byte) {
	var a heartbeatReply
	if json.Unmarshal(payload, &a) != nil {
		return
	}
	if a.Resend {
		n.resendReports.Store(true)
		notify(n.wakeHeartbeat)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	renewed := false
	for _, b := range n.sent {
		if b.number != a.Granted || a.Granted == 0 {
			continue
		}
		for cluster, epoch := range a.Leases {
			renewed = n.renewLease(cluster, epoch, b.at.Add(ha.LeaseDuration)) || renewed
		}
	}
	if renewed {
		n.saveLeases()
	}
}
