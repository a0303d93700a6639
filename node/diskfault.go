package node

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// methodDiskFaults is an RPC and not a part of heartbeats, because the keys for those are on the disk.
const methodDiskFaults = "disk-faults"

// DiskError is wrapped by Prober.CheckHealth if the instance's disk has stalled or failed.
type DiskError struct{ Fault model.DiskFault }

// Error returns the evidence for the fault.
func (e DiskError) Error() string { return e.Fault.Reason() }

// SendDiskFaults tells the servers in state which disks of this host do not work. It reports whether any of them has
// answered within ha.CheckInterval.
func SendDiskFaults(ctx context.Context, peers Peers, state State, faults model.DiskFaults) bool {
	ctx, cancel := context.WithTimeout(ctx, ha.CheckInterval)
	defer cancel()

	answered := make(chan struct{}, 1)
	var calls sync.WaitGroup
	for host := range state.Hosts() {
		if !host.Server {
			continue
		}
		calls.Go(func() {
			if peers.Call(ctx, host.API, methodDiskFaults, faults, nil) == nil {
				notify(answered)
			}
		})
	}
	calls.Wait()
	return len(answered) > 0
}

// SetDiskFault records the fault of data_dir, or with Raft set that of the Raft log's own disk. One without a State
// ends the previous one.
func (n *Node) SetDiskFault(fault model.DiskFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	current := &n.diskFault
	if fault.Raft {
		current = &n.raftFault
	}

	if fault != *current {
		*current = fault
		notify(n.wakeDiskReport)
	}
}

func (n *Node) diskFaults() (all model.DiskFaults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all = append(all, n.diskFault, n.raftFault)
	for _, a := range n.agents {
		all = append(all, a.currentDiskFault())
	}

	slices.SortStableFunc(all, func(a, b model.DiskFault) int { return cmp.Compare(a.Instance, b.Instance) })
	return slices.DeleteFunc(all, func(f model.DiskFault) bool { return f.State == "" })
}

// reportDiskFaults sends the faults of this host whenever they change, and repeats them while there are any.
func (n *Node) reportDiskFaults(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wakeDiskReport:
		}

		for {
			faults := n.diskFaults()
			SendDiskFaults(ctx, n.Peers, n.Store.State(), faults)
			if len(faults) == 0 || !sleep(ctx, ha.CheckInterval, n.wakeDiskReport) {
				break
			}
		}
	}
}

// serveDiskFaults records what a host says about its own disks.
func (n *Node) serveDiskFaults(_ context.Context, from string, faults model.DiskFaults) (struct{}, error) {
	n.Observer.mu.Lock()
	defer n.Observer.mu.Unlock()
	n.Observer.tracker.RecordDiskFaults(from, faults)
	notify(n.wakeController)
	return struct{}{}, nil
}

func (a *agent) currentDiskFault() model.DiskFault {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.diskFault
}

// fenceWithoutDisk kills PostgreSQL when ha.MustKill says so. It is no step, because the running step and the agent's
// loop may both be waiting for the disk.
func (a *agent) fenceWithoutDisk(ctx context.Context) {
	for killed := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-a.wakeFence:
		}

		a.mu.Lock()
		fault := a.diskFault
		ranAsPrimary := a.ranAsPrimary
		a.mu.Unlock()

		l, _ := a.node.Store.State().Leadership(a.self.Cluster)
		due := ha.MustKill(&l, a.self.Incarnation, fault.State, ranAsPrimary)
		if due && !killed {
			a.log.Warn("killing PostgreSQL, which cannot shut down without its disk", "reason", fault.Reason())
			a.manager.Kill(ctx)
		}
		killed = due
	}
}
