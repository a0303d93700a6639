package waves

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// restartTurn is how long a requested restart counts on its hosts. A longer one waits for something else than a CPU.
const restartTurn = 2 * time.Minute

// restarts returns the change that restarts each cluster. It requests a restart only when that can begin, so that none
// is left waiting for its window when the rollout halts.
func restarts(rest *client.Client) Change {
	request := func(ctx context.Context, state *fsm.State, r *model.FleetRollout, c *model.Cluster) (bool, error) {
		if !isRunning(c) {
			return true, nil
		}
		if op := state.LastOperation(c.Name, model.OpRestart); !op.Created.Before(r.Waves[r.Current()].Began) {
			if op.Error != nil {
				return false, model.Errorf(model.CodeRefused, "%s", op.Error.Message)
			}
			return true, nil
		}
		if (!r.Now && state.Maintenance().WindowWait(c, time.Now()) != nil) || !hasTurn(state, r, c.Name) {
			return false, nil
		}

		_, err := rest.RequestMaintenance(ctx, c.Name, api.MaintenanceRequest{
			Action: api.MaintenanceRestart, Rolling: true, Upgrade: r.Work == model.FleetUpgrade, Now: r.Now,
		})
		return false, err
	}
	return Change{Make: request}
}

// hasTurn reports whether the hosts of a cluster have the cores for its restart, beside the others of the wave.
func hasTurn(state *fsm.State, r *model.FleetRollout, cluster string) bool {
	m := state.Maintenance()
	restarting := map[string]int{} // by host
	all := 0
	for _, name := range r.Waves[r.Current()].Awaited() {
		if op := state.LastOperation(name, model.OpRestart); !op.Active() || time.Since(op.Created) >= restartTurn {
			continue
		}
		all++
		for _, h := range m.HostsOf(name) {
			restarting[h.Name]++
		}
	}

	isFull := func(h model.Host) bool { return !h.HasTurnBeside(restarting[h.Name]) }
	return all < m.Workers && !slices.ContainsFunc(m.HostsOf(cluster), isFull)
}
