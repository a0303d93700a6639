package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// askAboutPort returns the answer of a checker about the cluster's port on host one, which it sets to address.
func askAboutPort(f *fixture, address string) ha.Answer {
	port := int(netip.MustParseAddrPort(address).Port())
	f.store.state.hosts[0].Address = "127.0.0.1"
	f.store.state.cluster.Status.Port = port

	const unrelated = 22
	answers, err := f.node.serveCheckPorts(f.t.Context(), "one", []int{port, unrelated})
	if err != nil || len(answers) != 1 {
		f.t.Fatalf("answers = %v, %v", answers, err)
	}
	return answers[port]
}

func TestCheckerOfPorts(t *testing.T) {
	f := newFixture(t)
	if got := askAboutPort(f, silent(t)); got != ha.NoAnswer {
		t.Errorf("a port that drops: %q", got)
	}
	if got := askAboutPort(f, listening(t, -1)); got != ha.Refused {
		t.Errorf("a port that rejects: %q", got)
	}

	open := listening(t, 10)
	for n := range 50 { // complete connections would fill the backlog
		if got := askAboutPort(f, open); got != ha.Accepted {
			t.Fatalf("probe %d of an open port: %q", n, got)
		}
	}
}

func TestPortFailsOnlyForAllCheckers(t *testing.T) {
	for _, c := range []struct {
		two, three ha.Answer
		want       string
	}{
		{ha.NoAnswer, ha.NoAnswer, "port 5432 on one does not answer new connections from two, three"},
		{ha.Abstained, ha.Refused, "port 5432 on one refuses new connections from three"},
		{ha.NoAnswer, ha.Accepted, ""},
		{ha.Abstained, ha.Abstained, ""},
	} {
		p := &portProbe{port: 5432, checkers: []string{"two", "three"}}
		answers := map[string]map[int]ha.Answer{"two": {5432: c.two}, "three": {5432: c.three}}
		got := ""
		if p.keepsFailing(0, answers) && p.keepsFailing(1, answers) {
			got = p.describeFailure("one")
		}
		if got != c.want {
			t.Errorf("%q and %q: got %q, want %q", c.two, c.three, got, c.want)
		}
	}
}

// The gate of a closed instance refuses the hosts of other clusters.
func TestPortCheckers(t *testing.T) {
	state := newFixture(t).store.State()
	hosts := []string{"x", "two", "y", "z"}
	for expected, want := range map[audience]string{membersOnly: "[two]", allHosts: "[two x y]"} {
		if got := fmt.Sprint(portCheckers(state, "shop", expected, hosts)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRestartVoidsPortProbe(t *testing.T) {
	a := &agent{node: newFixture(t).node}
	for at, state := range []ha.State{ha.Running, ha.Down, ha.Running} {
		a.port.observe(&Observation{PostgresStatus: ha.PostgresStatus{State: state}}, nil, time.Duration(at))
	}

	a.recordPort("refused", 0)
	if a.port.failure != "" {
		t.Error("a probe during a restart counts")
	}
	a.recordPort("refused", 3)
	if a.port.failure == "" {
		t.Error("a probe after a restart does not count")
	}

	a.port.observe(&Observation{}, nil, 4)
	a.port.observe(&Observation{PostgresStatus: ha.PostgresStatus{State: ha.Running, Primary: true}}, nil, 5)
	if a.port.failure != "" {
		t.Error("a restarted primary keeps the failure of the last postmaster")
	}
}

// changedFirewall is a Peers on which a new probe of shop-1 has the given result.
type changedFirewall struct {
	*fixture
	failure string
}

func (p changedFirewall) Call(_ context.Context, _, method string, in, out any) error {
	if method != "confirm-target" || in != "shop-1" {
		return nil
	}

	var found confirmation
	switch p.failure {
	case "silent":
		return errors.New("no response")
	case "unready":
		found.Readiness.StartError = p.failure
	default:
		found.PortError = p.failure
	}
	*out.(*confirmation) = found
	p.heartbeat(1, ha.Report{PortError: found.PortError, Readiness: found.Readiness})
	return nil
}

func (p changedFirewall) CallIdempotent(ctx context.Context, address, method string, in, out any) error {
	return p.Call(ctx, address, method, in, out)
}

func TestSwitchoverNeedsTheConfirmationOfItsTarget(t *testing.T) {
	for _, c := range []struct {
		to                model.Incarnation
		before, now, want string
	}{
		{"bbbbbbbb", "", "closed", "shop-1 cannot take over now: closed"},
		{"", "", "closed", "cccccccc"},
		{"bbbbbbbb", "closed", "", "bbbbbbbb"},
		{"bbbbbbbb", "", "unready", "shop-1 cannot take over now: it could not start again"},
		{"bbbbbbbb", "", "silent", "shop-1 cannot take over now: its host has not confirmed"},
		{"", "", "silent", "cccccccc"},
	} {
		f := newFixture(t)
		f.node.Peers = changedFirewall{f, c.now}
		f.store.state.cluster.Spec.Durability.SyncNodes = 2 // so that no standby leaves the rule
		f.store.state.leadership.Rule.Acks = 2
		f.reportStreaming()
		f.heartbeat(1, ha.Report{PortError: c.before})

		r := &pendingRequest{request: ha.Request{To: c.to}, result: make(chan error, 1)}
		f.node.enqueue("shop", r)
		for len(r.result) == 0 {
			f.round()
		}
		if got := fmt.Sprint(<-r.result, f.store.state.leadership.Switchover); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
