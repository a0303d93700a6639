package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
)

// A standby needs no incoming connection, and a primary keeps those that it has, so nothing else notices a firewall in
// front of an instance. Each host therefore asks checkers to connect to its ports, and reports the result in
// ha.Report.PortError. The simulator mirrors this in node/ha/sim/firewall.go.

const (
	// portRounds is how many attempts in a row must fail. The first involves only one checker.
	portRounds = 4
	// outsideCheckers is how many hosts without an instance of the cluster are asked about an open primary.
	outsideCheckers = 2
)

// audience tells who should be able to connect to an instance.
type audience int

const (
	nobody      audience = iota // PostgreSQL is down, or may be at any moment
	membersOnly                 // the hosts of its cluster, which pass the gate of a closed instance
	allHosts
)

// portState is what an agent knows about its instance's port.
type portState struct {
	audience audience
	failure  string        // see ha.Report.PortError
	since    time.Duration // the last success or change of audience; a probe that began earlier proves no failure
}

// observe records the instance's state at now. op is the running step, or nil.
func (p *portState) observe(observed *Observation, op *operation, now time.Duration) {
	stopping := op != nil && (op.task.Action == ha.Stop || op.task.Action == ha.Restart)
	current := membersOnly
	switch {
	case observed.State != ha.Running || observed.StartedExternally || stopping:
		current = nobody
	case observed.Primary && observed.Open && !observed.Opening:
		current = allHosts
	}

	if p.audience == nobody && observed.Primary && current != nobody {
		p.failure = "" // its standbys have yet to reconnect, so an outdated result would depose it
	}
	if current != p.audience {
		p.audience = current
		p.since = now
	}
}

func (a *agent) currentPort() portState {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.port
}

// recordPort stores the result of a probe, and sends a heartbeat if that is news.
func (a *agent) recordPort(failure string, began time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if failure == "" {
		a.port.since = a.node.Clock()
	} else if began < a.port.since {
		return
	}

	if failure != a.port.failure {
		a.port.failure = failure
		notify(a.node.wakeHeartbeat)
	}
}

// runPortProbes has the ports of the local instances probed. All are due at multiples of their intervals, so that they
// share the calls to a checker.
func (n *Node) runPortProbes(ctx context.Context) {
	last := n.Clock()
	for sleep(ctx, n.untilNext(ha.CheckInterval), nil) {
		n.mu.Lock()
		agents := slices.Collect(maps.Values(n.agents))
		n.mu.Unlock()

		now := n.Clock()
		state := n.Store.State()
		due := slices.DeleteFunc(agents, func(a *agent) bool {
			l, _ := state.Leadership(a.self.Cluster)
			interval := ha.PortProbeInterval(&l, a.self.Incarnation, a.currentPort().failure != "")
			return now/interval == last/interval
		})
		last = now
		n.probePorts(ctx, due)
	}
}

// portProbe is the probe of one instance's port.
type portProbe struct {
	agent    *agent
	port     int
	checkers []string // that have not abstained
	refused  bool     // as opposed to no answer
}

// asked returns the checkers of a round, counted from 0.
func (p *portProbe) asked(round int) []string {
	if round == 0 && len(p.checkers) > 0 {
		return []string{p.checkers[0]}
	}
	return slices.Clone(p.checkers)
}

// keepsFailing takes the answers of a round. It returns false if a checker has connected, since the fault then lies
// with the others, or if none is left.
func (p *portProbe) keepsFailing(round int, answers map[string]map[int]ha.Answer) bool {
	for _, checker := range p.asked(round) {
		switch answers[checker][p.port] {
		case ha.Accepted:
			return false
		case ha.Refused:
			p.refused = true
		case ha.Abstained:
			p.checkers = slices.DeleteFunc(p.checkers, func(name string) bool { return name == checker })
		case ha.NoAnswer:
		}
	}
	return len(p.checkers) > 0
}

func (p *portProbe) describeFailure(host string) string {
	verb := "does not answer"
	if p.refused {
		verb = "refuses"
	}
	return fmt.Sprintf("port %d on %s %s new connections from %s", p.port, host, verb, strings.Join(p.checkers, ", "))
}

// probePorts has the ports of agents probed, and records the results. A failure takes about one host timeout.
func (n *Node) probePorts(ctx context.Context, agents []*agent) {
	began := n.Clock()
	state := n.Store.State()
	probes := n.newPortProbes(state, agents)

	var nextRound time.Duration
	for round := range portRounds {
		if len(probes) == 0 || !sleep(ctx, nextRound-n.Clock(), nil) {
			return
		}
		nextRound = n.Clock() + portTimeout(state)
		answers := n.askAboutPorts(ctx, state, probes, round)
		if ctx.Err() != nil {
			return
		}

		var failing []*portProbe
		for _, p := range probes {
			if p.keepsFailing(round, answers) {
				failing = append(failing, p)
			} else {
				p.agent.recordPort("", began)
			}
		}
		probes = failing
	}

	for _, p := range probes {
		p.agent.recordPort(p.describeFailure(n.Host), began)
	}
}

// portTimeout is how long a checker waits for an answer. The host timeout exceeds four round trips.
func portTimeout(state State) time.Duration {
	return max(time.Duration(HostTimeout.Get(state.SettingValue)), ha.DefaultHostTimeout) / 4
}

// newPortProbes returns a probe for each of agents whose PostgreSQL listens.
func (n *Node) newPortProbes(state State, agents []*agent) (probes []*portProbe) {
	others := sync.OnceValue(func() []string { return hostsAfter(state, n.Host) })
	for _, a := range agents {
		expected := a.currentPort().audience
		cluster, exists := state.Cluster(a.self.Cluster)
		if expected != nobody && exists {
			checkers := portCheckers(state, cluster.Name, expected, others())
			probes = append(probes, &portProbe{agent: a, port: cluster.Status.Port, checkers: checkers})
		}
	}
	return probes
}

// hostsAfter returns the names of the other hosts, beginning with the one after self, which spreads the work.
func hostsAfter(state State, self string) []string {
	var before, after []string
	for h := range state.Hosts() {
		if h.Name < self {
			before = append(before, h.Name)
		} else if h.Name > self {
			after = append(after, h.Name)
		}
	}
	return append(after, before...)
}

// portCheckers selects from hosts those that should reach an instance of cluster, the cluster's own first.
func portCheckers(state State, cluster string, expected audience, hosts []string) []string {
	var own, members, outsiders []string
	for i := range state.Instances(cluster) {
		own = append(own, i.Host)
	}

	for _, host := range hosts {
		if slices.Contains(own, host) {
			members = append(members, host)
		} else if expected == allHosts && len(outsiders) < outsideCheckers {
			outsiders = append(outsiders, host)
		}
	}
	return append(members, outsiders...)
}

// askAboutPorts makes one call to each checker of a round, and returns the answers by checker and port.
func (n *Node) askAboutPorts(
	ctx context.Context, state State, probes []*portProbe, round int,
) map[string]map[int]ha.Answer {
	ctx, cancel := context.WithTimeout(ctx, 3*portTimeout(state))
	defer cancel()

	questions := map[string][]int{}
	for _, p := range probes {
		for _, checker := range p.asked(round) {
			questions[checker] = append(questions[checker], p.port)
		}
	}

	var mu sync.Mutex
	var calls sync.WaitGroup
	answers := map[string]map[int]ha.Answer{}
	for checker, ports := range questions {
		calls.Go(func() {
			var found map[int]ha.Answer
			host, _ := state.Host(checker)
			if err := n.Peers.Call(ctx, host.API, "check-ports", ports, &found); err != nil {
				n.Log.Debug("failed to have ports probed", "checker", checker, "error", err)
			}

			mu.Lock()
			defer mu.Unlock()
			answers[checker] = found
		})
	}
	calls.Wait()
	return answers
}

// serveCheckPorts connects to ports of the calling host. It ignores those that belong to none of its instances.
func (n *Node) serveCheckPorts(ctx context.Context, from string, ports []int) (map[int]ha.Answer, error) {
	state := n.Store.State()
	timeout := portTimeout(state)
	host, _ := state.Host(from)
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host.Address)
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	var attempts sync.WaitGroup
	answers := map[int]ha.Answer{}
	for i := range state.InstancesOf(from) {
		cluster, _ := state.Cluster(i.Cluster)
		port := cluster.Status.Port
		if !slices.Contains(ports, port) {
			continue
		}

		attempts.Go(func() {
			answer := answerOf(peer.HalfOpen(netip.AddrPortFrom(addresses[0], uint16(port)), timeout))
			mu.Lock()
			defer mu.Unlock()
			answers[port] = answer
		})
	}
	attempts.Wait()
	return answers, nil
}
