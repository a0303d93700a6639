package membership

import (
	"net/netip"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/netif"
)

const (
	firstEphemeralPort = 32768 // by default; listeners from there on come and go
	maxForeignPorts    = 256
	// foreignPortInterval is how soon a host notices that a port for clusters is free again.
	foreignPortInterval = 5 * time.Second
)

// foreignPorts returns the value of model.Host.ForeignPorts, or nil if it is unknown.
func (r *Registrar) foreignPorts() (ports []int) {
	listeners, err := netif.Listeners()
	state := r.Store.State() // afterwards, so that it has each instance that listens
	if _, loaded := state.Host(r.Config.Name); err != nil || !loaded {
		return nil
	}

	own := r.Config.Listen.Ports()
	for i := range state.InstancesOf(r.Config.Name) {
		c, _ := state.Cluster(i.Cluster)
		used := c.Ports(state.PatroniOffset())
		own = append(own, used[:]...)
	}

	self, _ := netip.ParseAddr(r.Config.Address)
	for _, l := range listeners {
		port := int(l.Port())
		onOtherHost := self.IsLoopback() && l.Addr() != self && !l.Addr().IsUnspecified() // of a playground
		if port >= model.MinPort && port < firstEphemeralPort && !onOtherHost && !slices.Contains(own, port) {
			ports = append(ports, port)
		}
	}
	slices.Sort(ports)
	ports = slices.Compact(ports)
	return ports[:min(len(ports), maxForeignPorts)]
}

func (r *Registrar) anyInPortRange(ports []int) bool {
	first, last := r.Store.State().PortRange()
	return slices.ContainsFunc(ports, func(port int) bool { return port >= first && port <= last })
}
