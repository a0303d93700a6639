package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// Answer is what the Raft leader says to a heartbeat.
type heartbeatReply struct {
	Granted uint64                 `json:"granted,omitempty"` // the number of the beat that is granted
	Leases  map[string]model.Epoch `json:"leases,omitempty"`  // by cluster
}

// sentHeartbeat remembers when a beat was sent: a lease holds from there.
type sentHeartbeat struct {
	number uint64
	at     model.Instant
}

// lease is what this host may count on.
type lease struct {
	Epoch model.Epoch   `json:"epoch"`
	Until model.Instant `json:"until"`
}

const (
	heartbeatHistory   = 64          // 19 s of beats; a lease is 5 s
	hostPauseThreshold = time.Second // without a beat; a busy host's come sooner
)

// runHeartbeats sends this host's heartbeat to all servers, every Heartbeat and at once when there is news.
func (n *Node) runHeartbeats(ctx context.Context) {
	const minGap = 5 * time.Millisecond // news that come together are sent together
	for {
		n.heartbeatLiveness.checkIn(idleLimit)
		n.sendHeartbeat()
		sent := n.Clock()
		if !sleep(ctx, n.untilNext(ha.Heartbeat), n.wakeHeartbeat) {
			return
		}
		if early := minGap - (n.Clock() - sent); early > 0 && !sleep(ctx, early, nil) {
			return
		}
	}
}

// runKeepalives says between heartbeats that all is as before, for as long as a leader here is written to: then its end
// is noticed sooner, and a host at rest is not woken up for it.
func (n *Node) runKeepalives(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wakeKeepalive:
		}
		for range ha.Heartbeat/ha.Tick - 1 {
			if !sleep(ctx, n.untilNext(ha.Tick), nil) {
				return
			}
			n.send(n.Clock(), nil)
		}
	}
}

func (n *Node) sendHeartbeat() {
	now := n.Clock()
	n.mu.Lock()
	payloads := make([][]byte, 0, len(n.agents)+1)
	for _, a := range n.agents {
		report := a.currentReport(now)
		if data, err := json.Marshal(report); err == nil {
			payloads = append(payloads, data)
		}
		if report.Busy {
			notify(n.wakeKeepalive)
		}
	}
	n.mu.Unlock()
	if len(payloads) == 0 {
		payloads = append(payloads, []byte("{}")) // a host without instances is heard too
	}
	n.send(now, payloads)
}

// send sends one beat, as of now.
func (n *Node) send(now time.Duration, payloads [][]byte) {
	number, err := n.sender.Send(payloads, n.heartbeatTargets())
	if err != nil {
		n.Log.Debug("heartbeat", "error", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.detectHostPause(now)
	n.sent = append(n.sent, sentHeartbeat{number, model.Instant{Boot: n.Boot, Up: now}})
	if len(n.sent) > heartbeatHistory {
		n.sent = n.sent[1:]
	}
}

// storeAge is for how long no server has been heard by who listened. A daemon that has just started, or whose host stood
// still, is not deaf: its leader would close, or be replaced.
func (n *Node) storeAge() time.Duration {
	age := n.Store.Age()
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.Clock()
	n.detectHostPause(now)
	return min(age, now-n.awakeSince)
}

// detectHostPause notices that the host stood still: no beat went out for long. Called with mu held.
func (n *Node) detectHostPause(now time.Duration) {
	if last := len(n.sent); last > 0 && now-n.sent[last-1].at.Up > hostPauseThreshold {
		n.awakeSince = now
	}
}

// heartbeatTargets are the heartbeat addresses of all servers.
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

// Heard takes one datagram of another host's heartbeat, and answers it.
func (n *Node) Heard(host string, number uint64, payloads [][]byte) []byte {
	var reports []ha.Report
	if len(payloads) > 0 {
		reports = make([]ha.Report, 0, len(payloads))
	}
	for _, p := range payloads {
		var r ha.Report
		if json.Unmarshal(p, &r) == nil && r.Instance != "" {
			reports = append(reports, r)
		}
	}
	n.Observer.tick(n.Clock())
	if n.Observer.record(host, number, reports) {
		notify(n.wakeController)
	}
	reply := n.Observer.takeReply(host)
	if reply == nil {
		return nil
	}
	data, err := json.Marshal(reply)
	if err != nil {
		return nil
	}
	return data
}

// Answered takes a server's answer to one of our beats.
func (n *Node) Answered(payload []byte) {
	var a heartbeatReply
	if json.Unmarshal(payload, &a) != nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	renewed := false
	for _, b := range n.sent {
		if b.number != a.Granted || a.Granted == 0 {
			continue
		}
		for cluster, epoch := range a.Leases {
			if planted.LeaseFromReceipt.On() {
				b.at.Up = n.Clock()
			}
			renewed = n.renewLease(cluster, epoch, b.at.Add(ha.LeaseTime)) || renewed
		}
	}
	if renewed {
		n.saveLeases()
	}
}

// saveLeases writes the leases where a restarted daemon finds them: it must not stop a leader that may go
// on. They name their boot, so that after another one they are worth nothing. Called with mu held.
func (n *Node) saveLeases() {
	data, err := json.Marshal(n.leases)
	if err == nil {
		_ = os.Remove(n.LeaseFile + ".new") // others may write to the folder: nobody's file or link is written to
		err = writeExclusive(n.LeaseFile+".new", data)
	}
	if err == nil {
		err = os.Rename(n.LeaseFile+".new", n.LeaseFile)
	}
	if err != nil {
		n.Log.Warn("leases are not kept for the next start of the daemon", "error", err)
	}
}

func writeExclusive(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

// loadLeases takes over what a former daemon of this boot held.
func loadLeases(path string) map[string]lease {
	found := map[string]lease{}
	data, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(data, &found) != nil || found == nil {
		return map[string]lease{} // none is always safe: the leader stops and is elected again
	}
	return found
}

// leaseRemaining is how long a leader of this epoch may go on without another renewal. One that was granted
// in an earlier epoch holds as well: whoever chooses another leader waits for its end, and a leader that
// resumes must not stop before its first renewal.
func (n *Node) leaseRemaining(cluster string, epoch model.Epoch) time.Duration {
	left, _ := n.leaseExpiry(cluster, epoch).Since(model.Instant{Boot: n.Boot, Up: n.Clock()}) // of another boot, or past: nothing
	return left
}

// heldLease says whether the cluster's leader here has held a lease. One of a time before the cluster went
// by leases again is forgotten.
func (n *Node) heldLease(cluster string, l model.Leadership) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	held, known := n.leases[cluster]
	if known && !l.UsesLease() {
		delete(n.leases, cluster)
		n.saveLeases()
		return false
	}
	return known && held.Until.Boot == n.Boot
}

// leaseExpiry is when that lease ends; the zero Instant for none.
func (n *Node) leaseExpiry(cluster string, epoch model.Epoch) model.Instant {
	n.mu.Lock()
	defer n.mu.Unlock()
	if held := n.leases[cluster]; held.Epoch <= epoch {
		return held.Until
	}
	return model.Instant{}
}
