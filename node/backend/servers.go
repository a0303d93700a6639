package backend

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/raftstore"
)

// serverQueryTimeout keeps an unreachable server from delaying the list of servers.
const serverQueryTimeout = 500 * time.Millisecond

// servers implements [server.Servers].
type servers struct {
	store *raftstore.Store
	peers *peer.Client
	group *membership.Group
	live  *Live
	log   *slog.Logger
}

func (s *servers) Recover(ctx context.Context, lost []string) (uint64, error) {
	return s.group.Recover(ctx, lost)
}

func (s *servers) Servers(ctx context.Context) (api.Servers, error) {
	members, err := s.store.Servers()
	if err != nil {
		return api.Servers{}, err
	}
	ages, indexes := s.live.Hosts(), s.appliedIndexes(ctx, members)
	list := api.Servers{Servers: []api.Server{}, DetectionTimeoutMs: s.store.HeartbeatTimeout().Milliseconds()}
	var voting []voters.Host
	leaderAPI := ""
	for _, m := range members {
		host, known := s.store.State().Host(m.Name)
		entry := api.Server{
			Name: m.Name, Address: m.Address, DataCenter: host.DataCenter, Role: "follower",
			Index: indexes[m.Name], RoundTripUs: s.store.RoundTrip(m.Address).Microseconds(),
		}
		switch {
		case m.Leader:
			entry.Role, leaderAPI = "leader", host.API
		case !m.Voter:
			entry.Role = "joining"
		}
		if age, ok := ages[m.Name]; ok {
			ms := age.Milliseconds()
			entry.LastContactMs = &ms
		}
		if m.Voter && known {
			voting = append(voting, voters.Host{Name: m.Name, DataCenter: host.DataCenter})
		}
		list.Servers = append(list.Servers, entry)
	}
	if len(voting) > 0 {
		list.Advice = voters.Advice(voting)
	}
	list.Change = s.pendingChange(ctx, leaderAPI)
	return list, nil
}

// appliedIndexes returns the applied Raft index of every member that responds in time.
func (s *servers) appliedIndexes(ctx context.Context, members []raftstore.ServerInfo) map[string]uint64 {
	ctx, cancel := context.WithTimeout(ctx, serverQueryTimeout)
	defer cancel()
	indexes := map[string]uint64{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range members {
		host, known := s.store.State().Host(m.Name)
		if !known {
			continue
		}
		wg.Go(func() {
			var index uint64
			if err := s.peers.Call(ctx, host.API, methodIndex, nil, &index); err != nil {
				s.log.Debug("failed to query applied Raft index", "server", m.Name, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			indexes[m.Name] = index
		})
	}
	wg.Wait()
	return indexes
}

// pendingChange describes the membership change that the Raft leader is making or waiting to make. It returns "" if
// there is none or the leader does not respond.
func (s *servers) pendingChange(ctx context.Context, leaderAPI string) string {
	ctx, cancel := context.WithTimeout(ctx, serverQueryTimeout)
	defer cancel()
	var c voters.Change
	if leaderAPI == "" || s.peers.Call(ctx, leaderAPI, "voter-change", nil, &c) != nil {
		return ""
	}
	switch c.Action {
	case voters.Add:
		return "adding " + c.Host + ": " + c.Reason
	case voters.Remove:
		return "removing " + c.Host + ": " + c.Reason
	case voters.TransferLeadership:
		return "transferring Raft leadership from " + c.Host + ": " + c.Reason
	}
	return c.Reason
}
