// Package membership manages a host's place in an installation: finding and calling the Raft servers, registering the
// host in the store, turning agents into servers and back, and recovering from the loss of quorum. Package voters
// decides which hosts should be servers; this package carries the decisions out.
package membership

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// electionTimeout is how long WithLeader waits for a Raft leader to be elected.
	electionTimeout = 5 * time.Second
	// retryWindow is the time after which WithLeader waits for no further leader, since its client will soon give up.
	retryWindow = 30 * time.Second
)

// Client routes peer RPCs to the Raft servers.
type Client struct {
	Store  *raftstore.Store
	Gossip *gossip.Gossip
	Peers  *peer.Client
}

// CallAny calls a method on one server after another until it succeeds. If all fail, it returns the last error.
func (c *Client) CallAny(ctx context.Context, method string, in, out any) error {
	alive := map[string]bool{}
	for _, m := range c.Gossip.Members() {
		alive[m.Name] = m.Alive
	}

	var err error = model.Errorf(model.CodeUnavailable, "no Raft server is known")
	for _, wantAlive := range []bool{true, false} { // dead servers last: calls to them usually time out
		for host := range c.Store.State().Hosts() {
			if !host.Server || alive[host.Name] != wantAlive {
				continue
			}
			if err = c.Peers.Call(ctx, host.API, method, in, out); err == nil || ctx.Err() != nil {
				return err
			}
		}
	}
	return err
}

// WithLeader passes the API address (host:port) of the Raft leader to call. If there is no leader, or call fails with
// CodeUnavailable, it waits a few seconds for the next leader and calls again, so that an election does not fail an
// operator's request. It returns the error of the last call, or CodeUnavailable if no leader was elected in time.
func (c *Client) WithLeader(ctx context.Context, call func(address string) error) error {
	var err error = model.Errorf(model.CodeUnavailable, "the Raft group has no leader").
		WithHint("run pgctl system raft list to see which servers are unreachable")
	var called leadership

	for began := time.Now(); time.Since(began) < retryWindow; {
		next, elected := c.awaitLeader(ctx, called)
		if !elected {
			break
		}

		called = next
		if err = call(next.address); model.CodeOf(err) != model.CodeUnavailable {
			break
		}
	}
	return err
}

// leadership is one term of a Raft leader. The zero value means that none is known.
type leadership struct {
	address string // of its API
	term    uint64
}

// awaitLeader waits up to electionTimeout for a leadership other than previous, and reports whether it has found one.
func (c *Client) awaitLeader(ctx context.Context, previous leadership) (leadership, bool) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()

	for {
		// A new leader rejects requests until it has applied its log, and serves no reads either.
		if c.Store.Linearize(ctx) != nil {
			return leadership{}, false
		}
		if current := c.currentLeader(); current.address != "" && current != previous {
			return current, true
		}
		if clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return leadership{}, false
		}
	}
}

func (c *Client) currentLeader() leadership {
	servers, _ := c.Store.Servers() // empty if no server responds
	for _, s := range servers {
		if host, known := c.Store.State().Host(s.Name); known && s.Leader {
			return leadership{address: host.API, term: c.Store.Term()}
		}
	}
	return leadership{}
}

// Reachable returns the API address (host:port) of a server that responds, preferring one that is in contact with a
// Raft leader. It fails with CodeUnavailable if none responds within two seconds.
func (c *Client) Reachable(ctx context.Context) (string, error) {
	best, _ := latestContact(ctx, c.Store, c.Peers, func(h model.Host) bool { return h.Server })
	if best.API == "" {
		return "", model.Errorf(model.CodeUnavailable, "the request requires a Raft server, and none is reachable").
			WithHint("run pgctl host list to see which hosts are servers")
	}
	return best.API, nil
}

// askTimeout bounds [AskLeader]. A leader that has been silent for that long is not asked.
const askTimeout = 2 * time.Second

// AskLeader calls a method that only reads on the Raft leader. Unlike [Client.WithLeader], it waits for no election: it
// fails with CodeUnavailable within two seconds, and sooner if this host has lost contact with the leader meanwhile.
func AskLeader(ctx context.Context, store *raftstore.Store, peers *peer.Client, method string, in, out any) error {
	var leader leadership
	if store.Age() < askTimeout {
		leader = (&Client{Store: store}).currentLeader()
	}
	if leader.address == "" {
		return model.Errorf(model.CodeUnavailable, "this host has no contact with a Raft leader")
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer panics.ToLog(slog.Default(), "leader-watch")
		for clock.Sleep(ctx, 100*time.Millisecond) == nil {
			if store.Age() > askTimeout || store.Term() != leader.term {
				cancel()
			}
		}
	})
	return peers.CallIdempotent(ctx, leader.address, method, in, out)
}
