package daemon

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/voters"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	serversTimeout = 5 * time.Minute // unless the operator says otherwise
	inviteLimit    = 10 * time.Second
	outlookTimeout = 500 * time.Millisecond
)

// serverGroup changes which daemons are servers, for the controller on the Raft leader.
type serverGroup struct{ *daemon }

// Servers are the members of the group, and what the operator wants.
func (g serverGroup) Servers() (voters.View, error) {
	members, err := g.store.Servers()
	state := g.store.State()
	view := voters.View{Timeout: serversTimeout}
	if patience, ok := state.Setting(raftstore.SettingServersTimeout); ok {
		view.Timeout, _ = raftstore.Duration(patience.Value) // was checked when it was set
	}
	if size, ok := state.Setting(raftstore.SettingServersCount); ok {
		_ = json.Unmarshal([]byte(size.Value), &view.Size) // likewise
	}
	for _, m := range members {
		host, known := state.Host(m.Name)
		view.Members = append(view.Members, voters.Member{
			Name: m.Name, Incarnation: m.Incarnation, Voter: m.Voter, Leader: m.Leader,
			Gone: known && m.Voter && (!host.Server || host.Incarnation != m.Incarnation),
		})
	}
	return view, err
}

// Change carries one change out.
func (g serverGroup) Change(ctx context.Context, c voters.Change) error {
	switch c.Do {
	case voters.Add:
		return g.add(ctx, c)
	case voters.Remove:
		return g.remove(ctx, c)
	case voters.Yield:
		g.log.Info("another server is to lead", "why", c.Why)
		return g.store.Yield()
	}
	return nil
}

// add invites a host, and gives it a vote once it has the state.
func (g serverGroup) add(ctx context.Context, c voters.Change) error {
	host, known := g.store.State().Host(c.Host)
	if !known {
		return model.Errorf(model.CodeNotFound, "there is no host %s", c.Host)
	}
	key, err := g.config.ReadSecretKey()
	if err != nil {
		return err
	}
	var joins raftstore.ServerInfo
	bounded, cancel := context.WithTimeout(ctx, inviteLimit)
	defer cancel()
	if err := g.peers.Call(bounded, host.API, "serve", invitation{SecretKey: string(key)}, &joins); err != nil {
		return err
	}
	members, err := g.store.Servers()
	if err != nil {
		return err
	}
	for _, m := range members {
		if m.Name == c.Host && !m.Voter && m.Incarnation != joins.Incarnation { // it began to join before, and lost its folder
			if err := g.store.RemoveServer(m); err != nil {
				return err
			}
		}
	}
	if err := g.store.AddServer(ctx, joins); err != nil {
		return err
	}
	for { // until its host's record says so: else it would look as if its folder was lost
		state := g.store.State()
		if host, _ = state.Host(c.Host); host.Server && host.Incarnation == joins.Incarnation {
			break
		}
		if _, err := g.store.Wait(ctx, state.Index(), raftstore.HostTopic(c.Host)); err != nil {
			return err
		}
	}
	return g.tell(ctx, "server.joined", c.Host, c.Host+" is a server now: "+c.Why)
}

// remove takes a server out. If its daemon lives it finds that out, and becomes an agent.
func (g serverGroup) remove(ctx context.Context, c voters.Change) error {
	members, err := g.store.Servers()
	if err != nil {
		return err
	}
	at := slices.IndexFunc(members, func(m raftstore.ServerInfo) bool { return m.Name == c.Host && m.Incarnation == c.Incarnation })
	if at < 0 {
		return nil
	}
	if err := g.store.RemoveServer(members[at]); err != nil {
		return err
	}
	if host, known := g.store.State().Host(c.Host); known && host.Server && host.Incarnation == c.Incarnation {
		host.Server, host.Raft, host.Incarnation = false, "", ""
		if _, err := g.store.Apply(ctx, raftstore.PutHost{Host: host}); err != nil {
			return err
		}
	}
	return g.tell(ctx, "server.removed", c.Host, c.Host+" is no server any more: "+c.Why)
}

func (g serverGroup) tell(ctx context.Context, kind, host, message string) error {
	_, err := g.store.Apply(ctx, raftstore.RecordEvents{Events: []model.Event{{Severity: model.SeverityInfo, Host: host, Kind: kind, Message: message}}})
	return err
}

// Servers lists the group, what changes about it, and what could be better.
func (a apiDaemon) Servers(ctx context.Context) (api.Servers, error) {
	members, err := a.store.Servers()
	if err != nil {
		return api.Servers{}, err
	}
	heard, indexes := a.relay.Hosts(), a.indexes(ctx, members)
	out := api.Servers{Servers: []api.Server{}, DetectionTimeoutMs: a.store.Timeout().Milliseconds()}
	var voting []voters.Host
	leader := ""
	for _, m := range members {
		s := api.Server{Name: m.Name, Address: m.Address, Role: "follower", Index: indexes[m.Name], RoundTripUs: a.store.RoundTrip(m.Address).Microseconds()}
		host, known := a.store.State().Host(m.Name)
		s.DataCenter = host.DataCenter
		switch {
		case m.Leader:
			s.Role, leader = "leader", host.API
		case !m.Voter:
			s.Role = "joining"
		}
		if age, ok := heard[m.Name]; ok {
			ms := age.Milliseconds()
			s.HeardMs = &ms
		}
		if m.Voter && known {
			voting = append(voting, voters.Host{Name: m.Name, DataCenter: host.DataCenter})
		}
		out.Servers = append(out.Servers, s)
	}
	if len(voting) > 0 {
		out.Advice = voters.Advice(voting)
	}
	out.Change = a.outlook(ctx, leader)
	return out, nil
}

// outlook is what the leader of the group does about the servers; "" when there is nothing, or it does not answer.
func (a apiDaemon) outlook(ctx context.Context, leader string) string {
	ctx, cancel := context.WithTimeout(ctx, outlookTimeout)
	defer cancel()
	var o voters.Change
	if leader == "" || a.peers.Call(ctx, leader, "outlook", nil, &o) != nil {
		return ""
	}
	switch o.Do {
	case voters.Add:
		return o.Host + " joins: " + o.Why
	case voters.Remove:
		return o.Host + " is removed: " + o.Why
	case voters.Yield:
		return o.Host + " hands over: " + o.Why
	}
	return o.Why
}
