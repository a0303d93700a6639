// Package membership manages a host's place in an installation: finding and calling the Raft servers, registering the
// host in the store, turning agents into servers and back, and recovering from the loss of quorum. Package voters
// decides which hosts should be servers; this package carries the decisions out.
package membership

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/raftstore"
)

// electionTimeout is how long CallLeader waits for a Raft leader to be elected.
const electionTimeout = 5 * time.Second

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

// CallLeader calls a method on the Raft leader. If there is none or it is unavailable, CallLeader waits a few seconds
// for the next leader and calls that, so that an election does not fail an operator's request. It returns the error of
// the last call, or CodeUnavailable if no leader was elected in time.
func (c *Client) CallLeader(ctx context.Context, method string, in, out any) error {
	var err error = model.Errorf(model.CodeUnavailable, "the Raft group has no leader").
		WithHint("run pgctl servers to see which servers are unreachable")
	called := ""
	deadline := time.Now().Add(electionTimeout)

	for {
		servers, listErr := c.Store.Servers()
		if listErr != nil {
			return listErr
		}
		leader := ""
		for _, s := range servers {
			if s.Leader {
				leader = s.Name
			}
		}

		if leader != called { // allows another call to the same server if it is re-elected
			called = ""
		}
		if host, ok := c.Store.State().Host(leader); ok && called == "" {
			called = leader
			if err = c.Peers.Call(ctx, host.API, method, in, out); model.CodeOf(err) != model.CodeUnavailable {
				return err
			}
		}

		if time.Now().After(deadline) || clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// Reachable returns the API address (host:port) of a server that responds, preferring one that is in contact with a
// Raft leader. It fails with CodeUnavailable if none responds within two seconds.
func (c *Client) Reachable(ctx context.Context) (string, error) {
	best, _ := latestContact(ctx, c.Store, c.Peers, func(h model.Host) bool { return h.Server })
	if best.API == "" {
		return "", model.Errorf(model.CodeUnavailable, "the request requires a Raft server, and none is reachable").
			WithHint("run pgctl hosts to see which hosts are servers")
	}
	return best.API, nil
}
