package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
)

// lostServerGroup has lost server c1. Of the hosts that can replace it, only z1 has a reachable Raft port.
type lostServerGroup struct{ tried []string }

func (g *lostServerGroup) Servers() (voters.View, error) {
	v := voters.View{Timeout: time.Minute, Members: []voters.Member{
		{Name: "a1", Voter: true, Leader: true}, {Name: "b1", Voter: true}, {Name: "c1", Voter: true, Gone: true},
	}}
	for _, name := range []string{"a1", "b1", "x1", "y1", "z1"} {
		v.Hosts = append(v.Hosts, voters.Host{Name: name, DataCenter: name[:1], Alive: time.Hour})
	}
	return v, nil
}

func (g *lostServerGroup) Change(_ context.Context, c voters.Change) error {
	g.tried = append(g.tried, c.Host)
	if c.Host != "z1" {
		return errors.New("unreachable")
	}
	return nil
}

func TestUnreachableCandidateDoesNotBlockOthers(t *testing.T) {
	group := &lostServerGroup{}
	now := boot
	events := 0
	n := New(Config{
		Membership: group, Store: &fakeStore{}, Log: slog.New(slog.DiscardHandler),
		Clock: func() time.Duration { return now }, RecordEvent: func(model.Event) { events++ },
	})
	for _, after := range []time.Duration{0, presenceInterval, presenceInterval, minJoinBackoff} {
		now += after
		n.reconcileVoters(t.Context(), true)
		n.background.Wait()
	}
	if want := []string{"x1", "y1", "z1", "x1"}; !slices.Equal(group.tried, want) || events != 3 {
		t.Errorf("tried %v with %d events, want %v with 3", group.tried, events, want)
	}
}

// A host that is catching up gets more than one attempt.
func TestJoinBackoffOfNonVoter(t *testing.T) {
	backoff := joinBackoff{}
	for attempt := 1; attempt <= catchUpAttempts; attempt++ {
		backoff.fail("slow", boot)
		v := voters.View{Hosts: []voters.Host{{Name: "slow"}}, Members: []voters.Member{{Name: "slow"}}}
		if givenUp := backoff.apply(v, boot).Hosts[0].Policy == voters.Never; givenUp != (attempt == catchUpAttempts) {
			t.Errorf("after attempt %d: given up: %v", attempt, givenUp)
		}
	}
}
