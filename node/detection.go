package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
)

// HostTimeout is the setting for how long a host may be silent before its primaries are replaced.
var HostTimeout = settings.Key[settings.Duration]{
	Name: "failover.host_timeout", Default: settings.Duration(ha.DefaultHostTimeout),
	Check: func(d settings.Duration) error {
		if time.Duration(d) < ha.MinHostTimeout || time.Duration(d) > ha.HangTimeout {
			return fmt.Errorf("must be between %s and %s", ha.MinHostTimeout, ha.HangTimeout)
		}
		return nil
	},
}

// watchHosts asks witnesses about the hosts that are late, in the background. Every server does, so that all have the
// same verdicts. It returns the time until it should be called again.
func (n *Node) watchHosts(ctx context.Context) time.Duration {
	state := n.Store.State()
	due, next := n.Observer.inquiries(n.Host, state)
	byWitness := map[string][]ha.Inquiry{}
	for _, q := range due {
		byWitness[q.Witness] = append(byWitness[q.Witness], q)
	}
	for witness, inquiries := range byWitness {
		n.background.Go(func() {
			answers := n.askWitness(ctx, state, witness, inquiries)
			n.Observer.tick(n.Clock())
			n.Observer.recordAnswers(inquiries, answers)
			notify(n.wakeController)
		})
	}
	return next
}

// askWitness returns the answers by host. One that is missing counts as ha.Abstained.
func (n *Node) askWitness(
	ctx context.Context, state State, witness string, inquiries []ha.Inquiry,
) (answers map[string]ha.Answer) {
	var hosts []string
	for _, q := range inquiries {
		hosts = append(hosts, q.Host)
	}
	if witness == n.Host {
		answers, _ = n.serveWitness(ctx, n.Host, hosts)
		return answers
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(HostTimeout.Get(state.SettingValue))+ha.CheckInterval)
	defer cancel()
	host, _ := state.Host(witness)
	if err := n.Peers.Call(ctx, host.API, "witness", hosts, &answers); err != nil {
		n.Log.Debug("failed to ask a witness", "witness", witness, "error", err)
	}
	return answers
}

// serveWitness tests whether the kernels of hosts answer, within half of the host timeout. It tries the daemon's port
// and then PostgreSQL's, because a firewall may block only one of them.
//
// Silence proves nothing if this host was paused meanwhile, or cannot reach the server that asks either. That server is
// tried last, so that its answer cannot predate a failure of the network.
func (n *Node) serveWitness(_ context.Context, server string, hosts []string) (map[string]ha.Answer, error) {
	state, began := n.Store.State(), n.Clock()
	wait := time.Duration(HostTimeout.Get(state.SettingValue)) / 4
	var started []*peer.Handshake
	defer func() {
		for _, h := range started {
			h.Close()
		}
	}()
	start := func(address string) *peer.Handshake {
		to, _ := netip.ParseAddrPort(address) // an invalid one makes the attempt fail
		started = append(started, peer.StartHandshake(to))
		return started[len(started)-1]
	}
	first, second := map[string]*peer.Handshake{}, map[string]*peer.Handshake{}
	for _, name := range hosts {
		if h, known := state.Host(name); known && first[name] == nil {
			first[name] = start(h.API)
		}
	}
	peer.AwaitHandshakes(wait, started...)
	for name, h := range first {
		if errors.Is(h.Result(), peer.ErrNoAnswer) {
			second[name] = start(primaryAddress(state, name, n.Host))
		}
	}
	reliable := true
	if len(second) > 0 {
		h, _ := state.Host(server)
		control := start(h.API)
		peer.AwaitHandshakes(wait, started...)
		reliable = control.Result() == nil && n.Clock()-began <= 4*wait
	}
	answers := map[string]ha.Answer{}
	for name, h := range first {
		answer := answerOf(h)
		if answer == ha.NoAnswer {
			if answer = answerOf(second[name]); answer == ha.Refused { // this says nothing about the daemon
				answer = ha.Accepted
			}
		}
		if answer != ha.NoAnswer || reliable {
			answers[name] = answer
		}
	}
	return answers, nil
}

func answerOf(h *peer.Handshake) ha.Answer {
	switch err := h.Result(); {
	case err == nil:
		return ha.Accepted
	case errors.Is(err, syscall.ECONNREFUSED):
		return ha.Refused
	case errors.Is(err, peer.ErrNoAnswer):
		return ha.NoAnswer
	}
	return ha.Abstained
}

// primaryAddress returns the address of a primary on host that has a standby on witness, or else that of its daemon.
func primaryAddress(state State, host, witness string) string {
	h, _ := state.Host(host)
	for i := range state.InstancesOf(host) {
		if isPrimary(state, i) && hasInstanceOn(state, i.Cluster, witness) {
			c, _ := state.Cluster(i.Cluster)
			return net.JoinHostPort(h.Address, strconv.Itoa(c.Port))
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
