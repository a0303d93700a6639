package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
)

// HostTimeout is the setting for how long a host may be silent before its primaries are replaced.
var HostTimeout = settings.Key[settings.Duration]{
	Name:    "failover.host_timeout",
	Default: settings.Duration(ha.DefaultHostTimeout),
	Doc:     "Silence after which the primaries of a host are replaced; 250ms to 10s",
	Check: func(d settings.Duration) error {
		if time.Duration(d) < ha.MinHostTimeout || time.Duration(d) > ha.HangTimeout {
			return fmt.Errorf("must be between %s and %s", ha.MinHostTimeout, ha.HangTimeout)
		}
		return nil
	},
}

// watchHosts asks checkers about the hosts that are late, in the background. Every server does, so that all have the
// same verdicts. It returns the time until it should be called again.
func (n *Node) watchHosts(ctx context.Context) time.Duration {
	state := n.Store.State()
	due, next := n.Observer.inquiries(n.Host, state)
	byChecker := map[string][]ha.Inquiry{}
	for _, q := range due {
		byChecker[q.Checker] = append(byChecker[q.Checker], q)
	}

	for checker, inquiries := range byChecker {
		n.background.Go(func() {
			answers := n.askChecker(ctx, state, checker, inquiries)
			n.Observer.tick(n.Clock())
			n.Observer.recordAnswers(inquiries, answers)
			notify(n.wakeController)
		})
	}
	return next
}

// askChecker returns the answers by host. One that is missing counts as ha.Abstained.
func (n *Node) askChecker(
	ctx context.Context, state State, checker string, inquiries []ha.Inquiry,
) (answers map[string]ha.Answer) {
	var hosts []string
	for _, q := range inquiries {
		hosts = append(hosts, q.Host)
	}
	if checker == n.Host {
		answers, _ = n.serveCheckHosts(ctx, n.Host, hosts)
		return answers
	}

	ctx, cancel := context.WithTimeout(ctx, time.Duration(HostTimeout.Get(state.SettingValue))+ha.CheckInterval)
	defer cancel()
	host, _ := state.Host(checker)
	if err := n.Peers.Call(ctx, host.API, "check-hosts", hosts, &answers); err != nil {
		n.Log.Debug("failed to ask a checker", "checker", checker, "error", err)
	}
	return answers
}

// serveCheckHosts tests whether the kernels of hosts answer, within half the host timeout. It tries the daemon's port
// and then PostgreSQL's, because a firewall may block only one of them.
//
// Silence proves nothing if this host was paused meanwhile, or cannot reach the server that asks either. That server is
// tried last, so that its answer cannot predate a failure of the network.
func (n *Node) serveCheckHosts(_ context.Context, server string, hosts []string) (map[string]ha.Answer, error) {
	state := n.Store.State()
	began := n.Clock()
	wait := time.Duration(HostTimeout.Get(state.SettingValue)) / 4

	found := make([]ha.Answer, len(hosts))
	var all sync.WaitGroup
	for k, name := range hosts {
		h, _ := state.Host(name)
		all.Go(func() { found[k] = testKernel(h.API, primaryAddress(state, name, n.Host), wait) })
	}
	all.Wait()

	asker, _ := state.Host(server)
	reliable := !slices.Contains(found, ha.NoAnswer) ||
		(peer.Handshake(asker.API, wait) == nil && n.Clock()-began <= 4*wait)
	answers := map[string]ha.Answer{}
	for k, name := range hosts {
		if found[k] != ha.NoAnswer || reliable {
			answers[name] = found[k]
		}
	}
	return answers, nil
}

// testKernel connects to the address of a daemon and, if that has not answered after wait, to that of a PostgreSQL.
func testKernel(daemon, postgres string, wait time.Duration) ha.Answer {
	first := make(chan ha.Answer, 1)
	go func() { first <- answerOf(peer.Handshake(daemon, 2*wait)) }()
	select {
	case answer := <-first:
		if answer != ha.NoAnswer {
			return answer
		}
		first <- answer // from a router, or a firewall
	case <-time.After(wait):
	}

	second := answerOf(peer.Handshake(postgres, wait))
	if answer := <-first; answer != ha.NoAnswer {
		return answer
	}
	if second == ha.Refused { // this says nothing about the daemon
		return ha.Accepted
	}
	return second
}

func answerOf(err error) ha.Answer {
	switch {
	case err == nil:
		return ha.Accepted
	case errors.Is(err, syscall.ECONNREFUSED):
		return ha.Refused
	case errors.Is(err, peer.ErrNoAnswer):
		return ha.NoAnswer
	}
	return ha.Abstained
}

// primaryAddress returns the address of a primary on host that has a standby on checker, or else that of its daemon.
func primaryAddress(state State, host, checker string) string {
	h, _ := state.Host(host)
	for i := range state.InstancesOf(host) {
		if isPrimary(state, i) && hasInstanceOn(state, i.Cluster, checker) {
			c, _ := state.Cluster(i.Cluster)
			return net.JoinHostPort(h.Address, strconv.Itoa(c.Status.Port))
		}
	}
	return h.API
}

// standbyHosts returns the hosts of the clusters whose primary is on host.
func standbyHosts(state State, host string) (hosts []string) {
	for i := range state.InstancesOf(host) {
		if isPrimary(state, i) {
			for standby := range state.Instances(i.Cluster) {
				hosts = append(hosts, standby.Host)
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func isPrimary(state State, i model.Instance) bool {
	l, _ := state.Leadership(i.Cluster)
	return l.Primary == i.Incarnation
}
