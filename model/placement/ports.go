package placement

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// Ports tells which ports of a host belong to clusters. In the zero value, none does.
type Ports struct {
	Clusters      []*model.Cluster // that have an instance on the host, or may get one without being placed again
	PatroniOffset int              // see model.Cluster.PatroniPort
}

// Conflict returns a port of c that another cluster has on the host, or 0. The Raft state machine relies on it.
func (p Ports) Conflict(c *model.Cluster) int {
	for _, other := range p.Clusters {
		if other.Name == c.Name {
			continue
		}

		offset := 0 // among allocated ports, a small offset costs a cluster its Patroni API, but not its host
		if c.Spec.ChoosesPorts() || other.Spec.ChoosesPorts() {
			offset = p.PatroniOffset
		}
		taken := other.Ports(offset)
		for _, port := range c.Ports(offset) {
			if port != 0 && slices.Contains(taken[:], port) {
				return port
			}
		}
	}
	return 0
}

// portObstacle returns why a new instance of c could not listen on h, or "".
func (h Host) portObstacle(c *model.Cluster) string {
	if port := h.Room.Ports.Conflict(c); port != 0 {
		return fmt.Sprintf("has another cluster on port %d", port)
	}
	for _, port := range c.Ports(0) {
		if slices.Contains(h.ForeignPorts, port) {
			return fmt.Sprintf("has another program on port %d", port)
		}
	}
	return ""
}
