package instance

import (
	"context"
	"maps"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/gate"
	"github.com/pgctl/pgctl/raftstore"
)

// reservationCheckInterval bounds how long the ports stay unreserved after the host's rules have been flushed.
const reservationCheckInterval = time.Minute

// PortReservations returns the host controller that keeps the ports of the clusters on host reserved for their OS
// users. The reservations outlive the daemon. No instance waits for them: a port without one is open to its cluster.
func PortReservations(store *raftstore.Store, host string) service.Controller {
	var reserved map[int]model.OSUser
	return service.Controller{
		Name: "port-reservations", Topics: []raftstore.Topic{raftstore.HostTopic(host)},
		Keys: func(state *raftstore.State) service.Keys {
			return service.Keys{{}: service.Version(portOwners(state, host))}
		},
		Reconcile: func(context.Context, service.Key) (again time.Duration, err error) {
			owners := portOwners(store.State(), host)
			if reserved == nil || !maps.Equal(owners, reserved) || !gate.HasReservations() {
				if err = gate.ReservePorts(owners); err == nil {
					reserved = owners
				}
			}
			return reservationCheckInterval, err
		},
	}
}

func portOwners(state *raftstore.State, host string) map[int]model.OSUser {
	owners := map[int]model.OSUser{}
	for i := range state.InstancesOf(host) {
		c, _ := state.Cluster(i.Cluster)
		for _, kind := range model.Services {
			owners[c.PortOf(kind)] = c.OSUser
		}
	}
	delete(owners, 0) // of a pooler that is not enabled
	return owners
}
