package node

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
)

// This file carries out the tests of node/ha/link.go. The simulator mirrors it in node/ha/sim/link.go.

const (
	// TransferSize is the number of bytes in a test transfer: many packets, even with jumbo frames.
	TransferSize = 64 << 10
	// linkCheckers is how many hosts test a link.
	linkCheckers = 3
	// examineInterval is the time between two tests of the host of a stalled standby, as long as they pass.
	examineInterval = time.Minute
)

// linkTest asks a checker to fetch data from Host, and for comparison from Control.
type linkTest struct {
	Host    string `json:"host"`
	Control string `json:"control"`
	// Cluster, if set, has its primary on Host. A checker with a standby of it fetches from PostgreSQL, as WAL travels.
	Cluster string `json:"cluster,omitempty"`
}

// testLink has the link of a host tested in the background, unless a test is running. It repeats that for as long as
// the link is faulty.
func (c *controller) testLink(ctx context.Context, host, cluster string) {
	key := "link " + host
	if !c.isFree(key) || c.node.Observer.Host(host).Overloaded {
		return
	}

	c.inquire(ctx, ha.LinkTestInterval+2*ha.TransferTimeout, key, func(ctx context.Context) {
		failedFor := c.node.askAboutLink(ctx, host, cluster)
		c.node.Observer.recordLinkTest(host, failedFor)
		notify(c.node.wakeController)

		pause := ha.CheckInterval
		if c.node.Observer.Host(host).LinkIsFaulty() {
			pause = ha.LinkTestInterval
		}
		sleep(ctx, pause, nil)
	})
	c.linkTestedAt[host] = c.node.Clock()
}

// examineStalledStandbys has the links of standbys tested that run but receive no WAL, so that the status can say why.
func (c *controller) examineStalledStandbys(ctx context.Context, v *ha.View) {
	for _, m := range v.Members {
		stalled := m.StalledFor > ha.StallTimeout && m.Report.State != ha.Initializing && m.Tags.From == ""
		if _, recent := c.linkTestedAt[m.Host]; stalled && !recent && m.HostStatus.Responsive() {
			c.testLink(ctx, m.Host, "")
		}
	}
}

// retestLinks keeps the evidence against faulty links current.
func (c *controller) retestLinks(ctx context.Context) {
	for host, at := range c.linkTestedAt {
		if c.node.Observer.Host(host).LinkIsFaulty() {
			c.testLink(ctx, host, "")
		} else if c.node.Clock()-at > examineInterval {
			delete(c.linkTestedAt, host)
		}
	}
}

// askAboutLink returns ha.HostStatus.NoTransferTo.
func (n *Node) askAboutLink(ctx context.Context, host, cluster string) (failedFor []string) {
	ctx, cancel := context.WithTimeout(ctx, 2*ha.TransferTimeout)
	defer cancel()

	state := n.Store.State()
	responsive := slices.DeleteFunc(hostsAfter(state, host), func(name string) bool {
		status := n.Observer.Host(name)
		return !status.Responsive() || status.Overloaded
	})
	checkers := portCheckers(state, cluster, allHosts, responsive)
	checkers = checkers[:min(len(checkers), linkCheckers)]
	if len(checkers) < 2 {
		return nil
	}

	failed := make([]bool, len(checkers))
	var calls sync.WaitGroup
	for k, name := range checkers {
		test := linkTest{Host: host, Control: checkers[(k+1)%len(checkers)], Cluster: cluster}
		checker, _ := state.Host(name)
		calls.Go(func() {
			if err := n.Peers.Call(ctx, checker.API, "check-link", test, &failed[k]); err != nil {
				n.Log.Debug("failed to have a link tested", "checker", name, "error", err)
			}
		})
	}
	calls.Wait()

	for k, name := range checkers {
		if failed[k] {
			failedFor = append(failedFor, name)
		}
	}
	slices.Sort(failedFor)
	return failedFor
}

// serveCheckLink reports whether a transfer from the tested host times out, although its kernel answers and the same
// transfer from the control host succeeds.
func (n *Node) serveCheckLink(ctx context.Context, _ string, test linkTest) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, ha.TransferTimeout)
	defer cancel()

	state := n.Store.State()
	reference, _ := state.Host(test.Control)
	address, fetch := n.transferFrom(state, test)

	var controlErr, handshakeErr error
	var others sync.WaitGroup
	others.Go(func() { controlErr = n.fetchFromDaemon(ctx, reference.API) })
	others.Go(func() { handshakeErr = peer.Handshake(address, ha.TransferTimeout) })
	timedOut := fetch(ctx) != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
	others.Wait()
	return timedOut && controlErr == nil && handshakeErr == nil && !n.Budget.Overloaded(), nil
}

// transferFrom returns the function that fetches data from the tested host, and the address that it connects to.
func (n *Node) transferFrom(state State, test linkTest) (address string, fetch func(context.Context) error) {
	host, _ := state.Host(test.Host)
	cluster, _ := state.Cluster(test.Cluster)
	for i := range state.InstancesOf(n.Host) {
		a, err := n.agentOf(i.Name)
		if err == nil && i.Cluster == test.Cluster {
			return net.JoinHostPort(host.Address, strconv.Itoa(cluster.Status.Port)), func(ctx context.Context) error {
				return a.manager.FetchFrom(ctx, host.Address, cluster.Status.Port)
			}
		}
	}
	return host.API, func(ctx context.Context) error { return n.fetchFromDaemon(ctx, host.API) }
}

func (n *Node) fetchFromDaemon(ctx context.Context, address string) error {
	var data string
	return n.Peers.Call(ctx, address, "transfer", struct{}{}, &data)
}

func serveTransfer(context.Context, string, struct{}) (string, error) {
	return strings.Repeat("x", TransferSize), nil
}

func (o *Observer) recordLinkTest(host string, failedFor []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tracker.RecordLinkTest(host, failedFor)
}
