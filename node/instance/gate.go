package instance

import (
	"context"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/node"
)

// portGate blocks and unblocks client connections to a port. *gate.Gate implements it.
type portGate interface {
	Block(port int, hosts []string)
	Unblock(port int)
}

// clientGate blocks the instance's port while it is closed or stopping, so that clients move on to the next host.
// Cluster members are exempt, and so are the hosts that are copying the cluster for a clone.
type clientGate struct {
	ports   portGate
	state   *stateStore
	cluster *clusterCache

	cloneAddresses func(cluster string) []string // see Hooks

	applied string // fingerprint of the last update; guarded by stateStore.mu
}

// Reconcile applies changes of the exempt addresses.
func (g *clientGate) Reconcile(context.Context, node.Task) error {
	g.refresh()
	return nil
}

// refresh blocks the port if the instance is closed and unblocks it otherwise.
func (g *clientGate) refresh() {
	g.state.locked(func(st *protocolState) { g.setLocked(st.runtime.Open) })
}

// block blocks the port until the next refresh, even if the instance is open.
func (g *clientGate) block() {
	g.state.locked(func(*protocolState) { g.setLocked(false) })
}

// release unblocks a port that may be assigned to another instance next.
func (g *clientGate) release(port int) { g.ports.Unblock(port) }

func (g *clientGate) setLocked(open bool) {
	port, exempt := g.cluster.endpoints()
	if len(exempt) == 0 {
		return
	}
	if g.cloneAddresses != nil {
		exempt = withLoopback(slices.Concat(exempt, g.cloneAddresses(g.cluster.get().Name)))
	}

	desired := fmt.Sprint(open, port, exempt)
	if desired == g.applied {
		return
	}

	g.applied = desired
	if open {
		g.ports.Unblock(port)
	} else {
		g.ports.Block(port, exempt)
	}
}
