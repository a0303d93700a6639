package membership

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	methodLastContact  = "last-contact"
	lastContactTimeout = 2 * time.Second // for the RPC
	recentContact      = 3 * time.Second // contact with a Raft leader within this time shows that a quorum exists
)

// Recover restarts this server as the only member of a new Raft group, after quorum has been lost permanently. It
// returns the last applied index. As confirmation, lost must name all other members. A dry run only checks.
//
// Recover returns CodeRefused if a reachable server has newer state, if a majority of the voters is reachable, or if
// any host has recently been in contact with a Raft leader. It returns CodeConflict if lost names other servers.
func (g *Group) Recover(ctx context.Context, lost []string) (uint64, error) {
	local, err := g.Store.Status()
	if err != nil {
		return 0, err
	}
	if local.Empty || !local.HasMember(local.Name, local.Incarnation) {
		return 0, model.Errorf(model.CodeRefused, "%s is not a member of a Raft group", local.Name)
	}

	var others []string
	var ahead string
	votes := 0
	reachable := []string{local.Name}
	for _, m := range local.Members {
		if m.Voter {
			votes++
		}
		if m.Name == local.Name && m.Incarnation == local.Incarnation {
			continue
		}
		others = append(others, m.Name)

		remote, err := g.Store.PeerStatus(ctx, m.Address)
		if err != nil || remote.Incarnation != m.Incarnation {
			continue
		}
		if local.Behind(remote) {
			ahead = m.Name
		}
		if m.Voter {
			reachable = append(reachable, m.Name)
		}
	}

	if len(reachable) > votes/2 {
		return 0, model.Errorf(model.CodeRefused, "recovery is not needed: %d of %d servers (%s) form a majority",
			len(reachable), votes, strings.Join(reachable, ", ")).
			WithHint("they will elect a leader once they can reach each other; check with pgctl system raft list")
	}
	if ahead != "" { // only now: in a working group, any write between the two statuses makes a server look ahead
		return 0, model.Errorf(model.CodeRefused, "%s is running and has newer state than %s", ahead, local.Name).
			WithHint("recover from that server instead: pgctl system raft recover %s", ahead)
	}

	slices.Sort(others)
	slices.Sort(lost)
	if !slices.Equal(others, lost) {
		return 0, model.Errorf(model.CodeConflict, "recovery would make %s the only server and permanently remove %s",
			local.Name, strings.Join(others, ", ")).At("lost").
			WithHint("Raft entries that only they hold will be lost, but no PostgreSQL data; list them to confirm")
	}

	host, ago := latestContact(ctx, g.Store, g.Peers, func(h model.Host) bool { return h.Name != g.Config.Name })
	if host.Name != "" && ago <= recentContact {
		return 0, model.Errorf(model.CodeRefused,
			"%s was in contact with a Raft leader %v ago: a majority is running and %s is cut off from it",
			host.Name, ago.Round(time.Millisecond), local.Name).WithHint("if quorum was lost just now, try again")
	}

	if dryrun.Is(ctx) {
		return local.Applied, nil
	}
	if err := raftstore.RequestRecovery(g.Config.RaftDir()); err != nil {
		return 0, err
	}
	g.Log.Warn("restarting as the only server of a new Raft group", "removed", others)
	g.Restart()
	return local.Applied, nil
}

// latestContact asks the selected hosts how long ago they heard from a Raft leader, and returns the one with the lowest
// answer, or the zero value if none responds. It stops at an answer within recentContact.
func latestContact(
	ctx context.Context, store *raftstore.Store, peers *peer.Client, selected func(model.Host) bool,
) (best model.Host, ago time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, lastContactTimeout)
	defer cancel()

	var mu sync.Mutex
	service.Each(slices.Collect(store.State().Hosts()), func(_ int, host model.Host) {
		var age time.Duration
		if !selected(host) || peers.Call(ctx, host.API, methodLastContact, nil, &age) != nil {
			return
		}

		mu.Lock()
		defer mu.Unlock()
		if best.Name == "" || age < ago {
			best = host
			ago = age
		}
		if age <= recentContact {
			cancel()
		}
	})
	return best, ago
}

// serveLastContact returns the time since this daemon last heard from a Raft leader.
func (g *Group) serveLastContact(context.Context, string, struct{}) (time.Duration, error) {
	return g.Store.Age(), nil
}
