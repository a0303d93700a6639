package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	ageTimeout = 2 * time.Second // with hosts that are asked when they heard of a leader
	leaderLost = 3 * time.Second // without any word of one
)

// serveAge says how long ago this daemon knew of a leader of the servers.
func (d *daemon) serveAge(context.Context, string, json.RawMessage) (any, error) {
	return d.store.Age(), nil
}

// leaderHeard asks all other hosts at once, and names one that knew of a leader a moment ago.
func (d *daemon) leaderHeard(ctx context.Context) (host string, ago time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, ageTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for h := range d.store.State().Hosts() {
		if h.Name == d.config.Name {
			continue
		}
		asking.Go(func() {
			var age time.Duration
			if d.peers.Call(ctx, h.API, "age", nil, &age) != nil || age > leaderLost {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			host, ago = h.Name, age
		})
	}
	asking.Wait()
	return host, ago
}

// Recover makes a new group of this server alone, when the majority is gone for good. lost are the servers that the
// operator gives up: all others.
func (a apiDaemon) Recover(ctx context.Context, lost []string) (uint64, error) {
	own, err := a.store.Standing()
	if err != nil {
		return 0, err
	}
	if own.Blank || !own.Has(own.Name, own.Incarnation) {
		return 0, model.Errorf(model.CodeRefused, "%s is no member of a group", own.Name)
	}
	var others []string
	votes, alive := 0, []string{own.Name}
	for _, m := range own.Members {
		if m.Voter {
			votes++
		}
		if m.Name == own.Name && m.Incarnation == own.Incarnation {
			continue
		}
		others = append(others, m.Name)
		there, err := a.store.Ask(ctx, m.Address)
		if err != nil || there.Incarnation != m.Incarnation {
			continue
		}
		if own.Behind(there) {
			return 0, model.Errorf(model.CodeRefused, "%s lives, and has more of the state than %s", m.Name, own.Name).
				WithHint("recover there: pgctl raft recover %s", m.Name)
		}
		if m.Voter {
			alive = append(alive, m.Name)
		}
	}
	if len(alive) > votes/2 {
		return 0, model.Errorf(model.CodeRefused, "%d of %d servers live (%s): that is a majority, and nothing is lost", len(alive), votes, strings.Join(alive, ", ")).
			WithHint("they find a leader when they reach each other: pgctl servers")
	}
	slices.Sort(others)
	slices.Sort(lost)
	if !slices.Equal(others, lost) {
		return 0, model.Errorf(model.CodeConflict, "%s would go on alone; given up for good: %s", own.Name, strings.Join(others, ", ")).
			At("lost").WithHint("what they alone had of the state is lost, and no data of PostgreSQL; name them to confirm")
	}
	if host, ago := a.leaderHeard(ctx); host != "" {
		return 0, model.Errorf(model.CodeRefused, "%s heard of a leader of the servers %v ago: a majority lives, and only %s is cut off from it",
			host, ago.Round(time.Millisecond), own.Name).WithHint("if it was lost this moment, try again")
	}
	if err := raftstore.OrderRecovery(a.config.RaftDir()); err != nil {
		return 0, err
	}
	a.log.Warn("a new group is made of this server alone", "given up", fmt.Sprint(others))
	a.startAnew()
	return own.Applied, nil
}
