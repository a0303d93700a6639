package node

import (
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/ha"
)

// choice is a proposed change of a cluster that adds load to hosts. One round decides for many clusters before any of
// it is committed. If they did not count each other's choices, they would all pick the same host.
type choice struct {
	added   []placement.Assignment
	primary string // host of the next primary, or ""
}

// hostLoads returns the number of instances on each host, including those that are being placed.
func (c *controller) hostLoads(state State) map[string]int {
	loads := map[string]int{}
	for cluster := range state.Clusters() {
		for i := range state.Instances(cluster.Name) {
			loads[i.Host]++
		}
	}

	for cluster, chosen := range c.choices {
		for _, a := range chosen.added {
			if !hasInstanceOn(state, cluster, a.Host) {
				loads[a.Host]++
			}
		}
	}
	return loads
}

// roomCache holds State.Rooms at one index, so that a round adds up the reservations only once.
type roomCache struct {
	index  uint64
	byHost map[string]placement.Room
}

// hostRooms returns the room of each host, less that of the instances that are being placed.
func (c *controller) hostRooms(state State) map[string]placement.Room {
	if c.rooms.byHost == nil || c.rooms.index != state.Index() {
		c.rooms = roomCache{index: state.Index(), byHost: state.Rooms()}
	}

	rooms := maps.Clone(c.rooms.byHost)
	for name, chosen := range c.choices {
		for _, a := range chosen.added {
			room := rooms[a.Host]
			if room.Capacity == nil || hasInstanceOn(state, name, a.Host) {
				continue
			}
			if cluster, ok := state.Cluster(name); ok && !slices.Contains(cluster.Status.Reserved, a.Host) {
				host, _ := state.Host(a.Host)
				rooms[a.Host] = room.With(&cluster, &host)
			}
		}
	}
	return rooms
}

func hasInstanceOn(state State, cluster, host string) bool {
	for i := range state.Instances(cluster) {
		if i.Host == host {
			return true
		}
	}
	return false
}

// primariesOn returns the number of clusters, other than except, whose primary is or is about to be on host.
func (c *controller) primariesOn(state State, host, except string) (count int) {
	for cluster, chosen := range c.choices {
		if chosen.primary == host && cluster != except {
			count++
		}
	}
	for _, cluster := range c.primaries.on(state, host) {
		if cluster != except && c.choices[cluster].primary == "" {
			count++
		}
	}
	return count
}

// primaryCache holds where the primaries are at one index, so that a round reads a host's instances only once.
type primaryCache struct {
	index  uint64
	byHost map[string][]string
}

// on returns the clusters whose primary is or is about to be on host, according to state.
func (p *primaryCache) on(state State, host string) []string {
	if p.byHost == nil || p.index != state.Index() {
		*p = primaryCache{index: state.Index(), byHost: map[string][]string{}}
	}
	clusters, known := p.byHost[host]
	if known {
		return clusters
	}

	for i := range state.InstancesOf(host) {
		l, exists := state.Leadership(i.Cluster)
		if i.Desired != model.DesiredStopped && ((exists && nextPrimary(&l) == i.Incarnation) ||
			(!exists && i.Ordinal == 0)) {
			clusters = append(clusters, i.Cluster)
		}
	}
	p.byHost[host] = clusters
	return clusters
}

// nextPrimary returns the primary or, during a switchover, its target. It returns "" during an election.
func nextPrimary(l *model.Leadership) model.Incarnation {
	if l.Primary == "" && l.Switchover != nil {
		return l.Switchover.To
	}
	return l.Primary
}

// countPrimaries sets Member.Primaries if the decision for v may choose a primary.
func (c *controller) countPrimaries(state State, v *ha.View) {
	phase := v.Leadership.Phase
	if phase == model.Bootstrapping || phase == model.Promoting || (phase == model.Steady && v.Request == nil) {
		return
	}
	for at := range v.Members {
		v.Members[at].Primaries = c.primariesOn(state, v.Members[at].Host, v.Leadership.Cluster)
	}
}

// recordChoice remembers the host that d chooses for the primary, until the cluster is evaluated again.
func (c *controller) recordChoice(v ha.View, d ha.Decision) {
	if d.Next == nil {
		return
	}
	if m := findMember(v.Members, nextPrimary(d.Next)); m != nil {
		c.choices[v.Leadership.Cluster] = choice{primary: m.Host}
	}
}
