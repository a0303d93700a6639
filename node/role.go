package node

import (
	"maps"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/ha"
)

// Role is what a local instance offers to clients, as its agent last observed it. It serves to route clients; the
// failover protocol does not depend on it.
type Role struct {
	Cluster  string
	Instance string
	// Epoch is the cluster's epoch in this host's copy of the store, which is stale while the host is cut off.
	Epoch model.Epoch
	// Primary is true if PostgreSQL is out of recovery and the instance holds the leader lock in Epoch. In a switchover
	// the old primary gives up the lock first, and remains Primary until it shuts down.
	Primary bool
	// Open is true if PostgreSQL is running and admits clients, as the primary or as a standby. It is false for a
	// former primary that has lost the leader lock and has not stopped yet.
	Open bool
	// CutOff is true if an open primary has recently heard from neither a server nor enough standbys. It stays open for up
	// to ha.FenceAfter, but cannot acknowledge commits and may already have been replaced.
	CutOff bool
}

func roleOf(v *ha.InstanceView) Role {
	l := &v.Leadership
	s := &v.Postgres
	handsOver := l.Phase == model.Recruiting && l.Switchover != nil && !l.Switchover.Released &&
		l.Switchover.From == v.Self.Incarnation
	primary := s.Primary && (l.Primary == v.Self.Incarnation || handsOver)

	const grace = ha.HeartbeatInterval + ha.TickInterval // between two observations, with some slack
	unacked := s.CommitWait > grace || (l.EffectiveRule().Acks > 0 && v.UnackedFor > time.Second+grace)

	return Role{
		Cluster:  v.Self.Cluster,
		Instance: v.Self.Name,
		Epoch:    l.Epoch,
		Primary:  primary,
		Open:     s.State == ha.Running && s.Open && !s.Opening && primary == s.Primary,
		CutOff:   s.Primary && s.Open && v.StoreAge > ha.MaxStoreAge && unacked,
	}
}

// MaxReplicaLag is the setting for how long a standby may be behind before it leaves the replica endpoints.
var MaxReplicaLag = settings.Key[settings.Duration]{
	Name:    "max_replica_lag",
	Default: settings.Duration(30 * time.Second),
	Doc:     "Time behind, beyond its replayDelay, after which a standby leaves the replica endpoints; or off",
}

// LagLimit returns the limit for ha.Report.Lagging. A standby's replayDelay does not count.
func LagLimit(get settings.Lookup, tags model.Tags) time.Duration {
	if limit := MaxReplicaLag.Get(get); limit > 0 {
		return time.Duration(limit) + tags.Delay
	}
	return 0
}

// Roles returns the roles of the local instances by instance name, and a channel that is closed when they change. The
// map must not be modified. Agents never wait for a subscriber, so a slow one skips intermediate values.
//
// An instance is missing until its agent has observed it, which after a start of the daemon requires a Raft quorum.
// A missing instance that the store assigns to this host is therefore in an unknown role, not stopped. Roles keep
// their last value when the daemon shuts down.
func (n *Node) Roles() (map[string]Role, <-chan struct{}) { return n.roles.watch() }

// LocalInstance is an agent's latest knowledge of its instance.
type LocalInstance struct {
	Role   Role
	Report ha.Report
}

// ServesWrites reports whether the instance is an open primary that is not cut off.
func (i *LocalInstance) ServesWrites() bool { return i.Role.Primary && i.Role.Open && !i.Role.CutOff }

// Local describes a local instance. It returns false until the instance has been observed; see [Node.Roles].
func (n *Node) Local(instance string) (LocalInstance, bool) {
	roles, _ := n.roles.watch()
	role, observed := roles[instance]
	a, err := n.agentOf(instance)
	if !observed || err != nil {
		return LocalInstance{}, false
	}

	if a.currentDiskFault().State != "" { // the agent may be waiting for the disk, with a role that has ended
		l, _ := n.Store.State().Leadership(role.Cluster)
		role.Primary = role.Primary && l.Primary == a.self.Incarnation
		role.Open = role.Open && role.Primary
	}
	return LocalInstance{Role: role, Report: a.currentReport(n.Clock(), n.storeAge())}, true
}

// roleTable is a copy-on-write map of roles. The zero value is empty and ready to use.
type roleTable struct {
	mu      sync.Mutex
	roles   map[string]Role
	changed chan struct{} // nil while there is no subscriber
}

func (t *roleTable) watch() (map[string]Role, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	return t.roles, t.changed
}

func (t *roleTable) set(role Role) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.roles[role.Instance] != role {
		t.update(func(roles map[string]Role) { roles[role.Instance] = role })
	}
}

func (t *roleTable) remove(instance string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.update(func(roles map[string]Role) { delete(roles, instance) })
}

// update replaces the map with an edited copy and wakes the subscribers. The caller must hold mu.
func (t *roleTable) update(edit func(map[string]Role)) {
	roles := make(map[string]Role, len(t.roles)+1)
	maps.Copy(roles, t.roles)
	edit(roles)
	t.roles = roles

	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}
