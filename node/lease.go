package node

import (
	"encoding/json"
	"os"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// lease allows a local primary to run until the given instant.
type lease struct {
	Epoch model.Epoch   `json:"epoch"`
	Until model.Instant `json:"until"`
}

// extendLease renews and saves a lease after a successful failsafe check.
func (n *Node) extendLease(cluster string, epoch model.Epoch, until model.Instant) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.renewLease(cluster, epoch, until) {
		n.saveLeases()
	}
}

// renewLease advances a lease and the guard's deadlines, and reports whether it did. An expired lease of a
// higher epoch is replaced, because a recreated cluster starts at epoch 1 again. The caller must hold mu.
func (n *Node) renewLease(cluster string, epoch model.Epoch, until model.Instant) bool {
	old := n.leases[cluster]
	_, unexpired := old.Until.Since(model.Instant{Boot: n.BootID, Up: n.Clock()})
	if (old.Epoch > epoch && unexpired) ||
		(old.Epoch == epoch && old.Until.Boot == until.Boot && old.Until.Up >= until.Up) {
		return false
	}

	n.leases[cluster] = lease{epoch, until}
	for _, a := range n.agents {
		if a.self.Cluster == cluster && n.ExtendGuardDeadline != nil {
			n.ExtendGuardDeadline(a.self.Incarnation, epoch, until)
		}
	}
	return true
}

// saveLeases writes the leases to LeaseFile so that a daemon restart does not stop a primary with a valid
// lease. Leases carry the boot ID and are void after a reboot. The caller must hold mu.
func (n *Node) saveLeases() {
	data, err := json.Marshal(n.leases)
	if err == nil {
		err = durable.Options{TempSuffix: ".new", SkipFileSync: true, SkipDirSync: true}.WriteFile(n.LeaseFile, data)
	}
	if err != nil {
		n.Log.Warn("failed to save leases; a daemon restart may stop the primary", "error", err)
	}
}

// loadLeases returns the leases saved by a previous daemon process.
func loadLeases(path string) map[string]lease {
	leases := map[string]lease{}
	data, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(data, &leases) != nil || leases == nil {
		return map[string]lease{} // always safe: the primary stops and is elected again
	}
	return leases
}

// leaseRemaining returns how long the primary of epoch may run without a renewal. A lease from an earlier
// epoch counts: the controller waits for it to expire before choosing another primary, and a resuming primary
// must not stop before its first renewal.
func (n *Node) leaseRemaining(cluster string, epoch model.Epoch) time.Duration {
	// Since returns 0 if the lease has expired or belongs to another boot.
	remaining, _ := n.leaseExpiry(cluster, epoch).Since(model.Instant{Boot: n.BootID, Up: n.Clock()})
	return remaining
}

// heldLease reports whether this host has held a lease for the cluster since boot. It discards the lease once
// the cluster stops using leases, so that it does not count if they are enabled again.
func (n *Node) heldLease(cluster string, l model.Leadership) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	held, known := n.leases[cluster]
	if known && !l.UsesLease() {
		delete(n.leases, cluster)
		n.saveLeases()
		return false
	}
	return known && held.Until.Boot == n.BootID
}

// leaseExpiry returns the end of the lease that applies to epoch, or the zero Instant if there is none.
func (n *Node) leaseExpiry(cluster string, epoch model.Epoch) model.Instant {
	n.mu.Lock()
	defer n.mu.Unlock()
	if held := n.leases[cluster]; held.Epoch <= epoch {
		return held.Until
	}
	return model.Instant{}
}
