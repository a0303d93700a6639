package daemon

import (
	"math"
	"time"

	"github.com/pgctl/pgctl/node/discovery/dns"
	"github.com/pgctl/pgctl/node/discovery/patroni"
	"github.com/pgctl/pgctl/node/service"
)

func (d *daemon) newConfirmer() *dns.Confirmer {
	return &dns.Confirmer{State: d.store.State, Peers: d.peers, Local: d.node.Local}
}

// discoveryServices lists the services by which DNS clients and load balancers find a cluster.
func (d *daemon) discoveryServices() []service.Service {
	patroniAPI := &patroni.Service{
		Host: d.config.Name, Address: d.config.Address, Store: d.store, Local: d.node.Local, Live: d.live.Instances,
		Log: d.log,
	}
	publisher := &dns.Publisher{Store: d.store, Live: d.live.Instances, RecordEvent: d.events.record, Log: d.log}
	services := []service.Service{d.controllers.Service(patroniAPI.Controller()), d.onLeader(publisher.Controller())}
	if d.config.Listen.DNS == "" {
		return services
	}
	age := func() time.Duration {
		if !d.catchUp.isDone() { // in contact, perhaps, but still replaying the log
			return math.MaxInt64
		}
		return d.store.Age()
	}
	server := &dns.Server{
		Address: d.config.Listen.DNS, Host: d.config.Name, DataCenter: d.config.DataCenter,
		State: d.store.State, Age: age, Live: d.live.Instances, Confirm: d.newConfirmer().Confirm, Log: d.log,
	}
	return append(services, service.Service{Name: "dns", Run: server.Run})
}
