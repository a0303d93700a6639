package instance

import (
	"net"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
)

// clusterCache holds the cluster definition that came with the latest task.
type clusterCache struct {
	mu      sync.Mutex
	cluster model.Cluster
	members []string // sorted addresses of the cluster's hosts; replaced, never modified
}

// update stores the cluster and hosts of task, where task has them.
func (c *clusterCache) update(task node.Task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if task.Cluster.Name != "" {
		c.cluster = task.Cluster
	}

	if len(task.Hosts) == 0 {
		return
	}
	var members []string
	for _, h := range task.Hosts {
		members = append(members, h.Address)
	}
	c.members = withLoopback(members)
}

// withLoopback returns the sorted, distinct addresses from which hosts with the given addresses connect.
func withLoopback(addresses []string) []string {
	if slices.ContainsFunc(addresses, func(address string) bool { return net.ParseIP(address).IsLoopback() }) {
		addresses = append(addresses, "127.0.0.1") // the source address of loopback connections
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// endpoints returns the cluster's port and the addresses of its hosts, which are empty before the first task.
func (c *clusterCache) endpoints() (port int, members []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster.Status.Port, c.members
}

// get returns a shallow copy of the cluster.
func (c *clusterCache) get() *model.Cluster {
	c.mu.Lock()
	defer c.mu.Unlock()
	return new(c.cluster)
}

func (c *clusterCache) spec() model.ClusterSpec {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster.Spec
}

func (c *clusterCache) resources() model.Resources { return c.spec().Resources }
