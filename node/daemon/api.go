package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/raftstore"
)

// apiOptions gives the API what it needs of the daemon.
func (d *daemon) apiOptions() server.Options {
	a := apiDaemon{d}
	return server.Options{
		Host: d.config.Name, Version: d.version, Log: d.log, Bearer: d.bearer, Requests: d.config.RequestLimit,
		Routes: features.Routes(d.store),
		State:  a, Waiter: a, Clusters: a, Settings: a, Audit: a, CA: a, Manifests: a, Operator: a, Hosts: a, Admission: a, Passwords: a, Live: d.relay, Servers: a, Snapshots: a,
	}
}

// apiDaemon is the daemon as the API sees it.
type apiDaemon struct{ *daemon }

// Index is the newest one here, and how long ago it was known to be.
func (a apiDaemon) Index() (uint64, time.Duration) { return a.store.State().Index(), a.store.Age() }

// Changed is when what discovery says of a cluster may have changed last.
func (a apiDaemon) Changed(cluster string) uint64 {
	state := a.store.State()
	return max(state.Changed(raftstore.ClusterTopic(cluster)), state.Changed(raftstore.HostsTopic))
}

// catchUpWithin is the time after its start in which a daemon has requests wait: when all of them were started a moment
// ago, no other one could be asked instead.
const catchUpWithin = 5 * time.Second

// caughtUp says whether this daemon knows the servers' state.
func (a apiDaemon) caughtUp(ctx context.Context) bool {
	for !a.current.Load() {
		if time.Since(a.began) > catchUpWithin || clock.Sleep(ctx, 20*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

// State is a picture of now, or, consistent, of everything that was committed before the call.
func (a apiDaemon) State(ctx context.Context, consistent bool) (server.State, error) {
	if !a.caughtUp(ctx) {
		return nil, model.Errorf(model.CodeUnavailable, "this daemon started a moment ago and has not caught up with the servers yet").
			WithHint("ask another one, or try again")
	}
	if !consistent {
		return apiState{a.store.State(), a.store.Age()}, nil
	}
	if err := a.store.Linearize(ctx); err != nil {
		return nil, err
	}
	return apiState{a.store.State(), 0}, nil
}

// Wait blocks until something about the cluster, or for "" about anything, is newer than index.
func (a apiDaemon) Wait(ctx context.Context, cluster string, index uint64) error {
	topic := raftstore.Everything
	if cluster != "" {
		topic = raftstore.ClusterTopic(cluster)
	}
	_, err := a.store.Wait(ctx, index, topic)
	return err
}

// commit applies a change, with its entry in the audit log, and waits until it is in this daemon's own state, so that
// whoever made it finds it here.
func (a apiDaemon) commit(ctx context.Context, commands ...raftstore.Command) (uint64, error) {
	result, err := a.store.Apply(ctx, audited(ctx, server.Done, commands...)...)
	for err == nil && a.store.State().Index() < result.Index {
		_, err = a.store.Wait(ctx, a.store.State().Index(), raftstore.Everything)
	}
	return result.Index, err
}

// PutCluster declares a cluster; roles that are new get a password.
func (a apiDaemon) PutCluster(ctx context.Context, cluster model.Cluster) (uint64, error) {
	secrets, err := a.newSecrets(ctx, cluster)
	if err != nil {
		return 0, err
	}
	return a.commit(ctx, raftstore.PutCluster{Cluster: cluster, Expect: &cluster.Revision, Secrets: secrets})
}

// DeleteCluster stops a cluster and keeps its data for a time. For one that is deleted already that time begins anew.
func (a apiDaemon) DeleteCluster(ctx context.Context, name string, keep time.Duration) (uint64, error) {
	again := raftstore.DeleteCluster{Name: name, Keep: keep}
	if c, known := a.store.State().Cluster(name); known && c.Deleted != nil {
		return a.commit(ctx, raftstore.UndeleteCluster{Name: name}, again)
	}
	return a.commit(ctx, again)
}

// Undelete takes a deletion back.
func (a apiDaemon) Undelete(ctx context.Context, name string) (uint64, error) {
	return a.commit(ctx, raftstore.UndeleteCluster{Name: name})
}

// PutSetting changes the operator configuration.
func (a apiDaemon) PutSetting(ctx context.Context, key string, value json.RawMessage, revision *uint64) (uint64, error) {
	result, err := a.store.Apply(ctx, audited(ctx, server.Done, raftstore.PutSetting{Key: key, Value: string(value), Expect: revision})...)
	return result.Index, err
}

// DrainHost has a host's instances moved to others, or lets it carry some again.
func (a apiDaemon) DrainHost(ctx context.Context, name string, drained bool) (uint64, error) {
	return a.commit(ctx, raftstore.DrainHost{Name: name, Drained: drained})
}

// Switchover hands the leadership over; the Raft leader takes the order.
func (a apiDaemon) Switchover(ctx context.Context, cluster, to string) (uint64, error) {
	return a.order(ctx, node.Wish{Cluster: cluster, To: to})
}

// Failover gives the leadership to an instance although the leader is not there.
func (a apiDaemon) Failover(ctx context.Context, cluster string, move api.Move) (uint64, error) {
	return a.order(ctx, node.Wish{
		Cluster: cluster, To: move.To, Failover: true, Lossy: move.AllowDataLoss, OldDead: move.OldPrimaryIsDead,
	})
}

func (a apiDaemon) order(ctx context.Context, w node.Wish) (uint64, error) {
	if err := a.announce(ctx); err != nil {
		return 0, err
	}
	if a.config.Cluster.Server && a.store.IsLeader() {
		return a.store.State().Index(), a.node.Ask(ctx, w)
	}
	return a.store.State().Index(), a.askLeader(ctx, "request", w, nil)
}

// Order hands an order to the Raft leader, and returns when what it changed is in this daemon's own state, so that
// whoever waits for its end does not take the state from before for it.
func (a apiDaemon) Order(ctx context.Context, cluster string, o api.Order) (uint64, error) {
	order := node.Order{Cluster: cluster, Do: string(o.Do), Instance: o.Instance, Rolling: o.Rolling, Pending: o.Pending}
	if o.At != nil {
		order.At = *o.At
	}
	err := a.announce(ctx)
	if err != nil {
		return 0, err
	}
	if a.config.Cluster.Server && a.store.IsLeader() {
		err = a.node.Order(ctx, order)
	} else {
		err = a.askLeader(ctx, "order", order, nil)
	}
	if err == nil {
		_ = a.store.Linearize(ctx) // without a leader now it is still ordered
	}
	return a.store.State().Index(), err
}

// View is the struct that the Raft leader decided on.
func (a apiDaemon) View(ctx context.Context, cluster string) (json.RawMessage, error) {
	var view json.RawMessage
	return view, a.askLeader(ctx, "view", cluster, &view)
}

// Replay decides on a view again.
func Replay(text []byte) ([]byte, error) {
	var d node.Decided
	if err := json.Unmarshal(text, &d); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "this is not what pgctl debug view prints: %v", err)
	}
	decision := ha.Decide(d.View)
	again := struct {
		Decision ha.Decision `json:"decision"`
		Check    string      `json:"check"`
	}{decision, "holds"}
	if err := ha.Check(d.View, decision); err != nil {
		again.Check = err.Error()
	}
	return json.MarshalIndent(again, "", "  ")
}

// Password shows the one of a role that pgctl manages.
func (a apiDaemon) Password(ctx context.Context, cluster, user string) (string, error) {
	if !a.config.Cluster.Server {
		return "", model.Errorf(model.CodeUnavailable, "this daemon is an agent and holds no passwords").
			WithHint("ask a server: pgctl servers")
	}
	passwords, err := a.passwordsOf(ctx, cluster)
	if err != nil {
		return "", err
	}
	if passwords[user] == "" {
		e := model.Errorf(model.CodeNotFound, "cluster %s has no role %q with a password of pgctl", cluster, user)
		if near := model.Nearest(user, sortedKeys(passwords)); near != "" {
			_ = e.WithHint("did you mean %s?", near)
		}
		return "", e
	}
	return passwords[user], nil
}

// Rotate replaces a role's password.
func (a apiDaemon) Rotate(ctx context.Context, cluster, user string) (string, uint64, error) {
	if user == config.ReplicationRole { // nobody could follow until all members have it, and it opens nothing from elsewhere
		return "", 0, model.Errorf(model.CodeRefused, "the members of %s use this password among themselves: it is not changed", cluster).At("user")
	}
	if _, err := a.Password(ctx, cluster, user); err != nil {
		return "", 0, err
	}
	return a.rotate(ctx, cluster, user)
}

// Save writes a snapshot of the whole state.
func (a apiDaemon) Save(_ context.Context, to io.Writer) error {
	if !a.config.Cluster.Server {
		return model.Errorf(model.CodeUnavailable, "this daemon is an agent").WithHint("ask a server: pgctl servers")
	}
	return a.store.SaveSnapshot(to)
}

// Restore replaces the whole state; the leadership of every cluster is unknown afterwards.
func (a apiDaemon) Restore(ctx context.Context, from io.Reader) error {
	if err := a.announce(ctx); err != nil {
		return err
	}
	return a.store.RestoreSnapshot(ctx, from)
}

// apiState is a picture as the API reads it.
type apiState struct {
	*raftstore.State
	age time.Duration
}

// Index of the picture, and how old it is.
func (s apiState) Index() (uint64, time.Duration) { return s.State.Index(), s.age }

// Cluster finds a declaration.
func (s apiState) Cluster(name string) (*model.Cluster, bool) {
	c, ok := s.State.Cluster(name)
	return &c, ok
}

// Clusters are all declarations, by name.
func (s apiState) Clusters() iter.Seq[*model.Cluster] {
	return func(yield func(*model.Cluster) bool) {
		for c := range s.State.Clusters() {
			if !yield(&c) {
				return
			}
		}
	}
}

// Leadership finds a cluster's leadership.
func (s apiState) Leadership(cluster string) (*model.Leadership, bool) {
	l, ok := s.State.Leadership(cluster)
	return &l, ok
}

// Instances are those of a cluster, or all for "".
func (s apiState) Instances(cluster string) []*model.Instance {
	names := []string{cluster}
	if cluster == "" {
		names = names[:0]
		for c := range s.State.Clusters() {
			names = append(names, c.Name)
		}
	}
	var all []*model.Instance
	for _, name := range names {
		for i := range s.State.Instances(name) {
			all = append(all, &i)
		}
	}
	return all
}

// Hosts are all hosts, by name.
func (s apiState) Hosts() (hosts []*model.Host) {
	for h := range s.State.Hosts() {
		hosts = append(hosts, &h)
	}
	return hosts
}

// Events are those of a cluster, or all for "".
func (s apiState) Events(after uint64, cluster string, limit int) []model.Event {
	return s.State.Events(raftstore.EventFilter{Cluster: cluster, AfterIndex: after, Limit: limit})
}

// Setting finds a value of the operator configuration.
func (s apiState) Settings() []api.SettingEntry {
	all := []api.SettingEntry{}
	for found := range s.State.Settings() {
		all = append(all, api.SettingEntry{Key: found.Key, Value: json.RawMessage(found.Value), Revision: found.Revision})
	}
	return all
}

// Setting finds a value of the operator configuration.
func (s apiState) Setting(key string) ([]byte, uint64, bool) {
	found, ok := s.State.Setting(key)
	return []byte(found.Value), found.Revision, ok
}

// sortedKeys are the keys of a map in order.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// joinErrors is one error of many, with the first's code.
func joinErrors(code model.Code, problems []error) error {
	if len(problems) == 0 {
		return nil
	}
	texts := make([]string, len(problems))
	for i, p := range problems {
		texts[i] = p.Error()
	}
	e := model.Errorf(code, "%s", strings.Join(texts, "\n"))
	if first, ok := errors.AsType[*model.Error](problems[0]); ok && len(problems) == 1 {
		return first
	}
	return e
}

// Host finds a host.
func (s apiState) Host(name string) (*model.Host, bool) {
	h, ok := s.State.Host(name)
	return &h, ok
}
