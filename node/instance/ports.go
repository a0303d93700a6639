package instance

import (
	"context"
	"maps"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/gate"
	"github.com/pgctl/pgctl/raftstore"
)

// reservationCheckInterval bounds how long the ports stay unreserved after the host's rules have been flushed.
const reservationCheckInterval = time.Minute

// ReservePorts keeps the ports of the clusters on host reserved for their OS users until ctx is done or nftables fails.
// The reservations outlive the daemon. No instance waits for them: a port without one is open to its cluster.
func ReservePorts(ctx context.Context, store *raftstore.Store, host string) error {
	var reserved map[int]model.OSUser
	for checkDue := false; ctx.Err() == nil; {
		state, owners := store.State(), map[int]model.OSUser{}
		for i := range state.InstancesOf(host) {
			c, _ := state.Cluster(i.Cluster)
			for _, service := range model.Services {
				owners[c.PortOf(service)] = c.OSUser
			}
		}
		delete(owners, 0) // of a pooler that is not enabled
		if reserved == nil || !maps.Equal(owners, reserved) || checkDue && !gate.HasReservations() {
			if err := gate.ReservePorts(owners); err != nil {
				return err
			}
			reserved = owners
		}
		waitCtx, cancel := context.WithTimeout(ctx, reservationCheckInterval)
		_, _ = store.Wait(waitCtx, state.Index(), raftstore.HostTopic(host))
		checkDue = waitCtx.Err() != nil
		cancel()
	}
	return nil
}
