package wait

import (
	"context"
	"strings"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Rollout waits until a rollout to many clusters no longer runs, and returns it as it was last seen. Unless it is done,
// it fails: with model.ErrPending if it is paused or waits for maintenance windows, and otherwise with
// model.CodeRefused.
func (w Waiter) Rollout(ctx context.Context, name string) (r model.FleetRollout, _ error) {
	w.hide = func(e model.Event) bool { return !strings.HasPrefix(e.Kind.String(), "waves.") }
	err := w.Until(ctx, "", 0, func(ctx context.Context) (bool, string, error) {
		out, err := w.Client.Rollout(ctx, name, client.ReadOptions{Consistent: true})
		if err != nil {
			return false, "", err
		}
		r = out.Rollout
		name = r.Name // that of a class would pass on to its next rollout
		return r.Phase != model.FleetRunning || r.AwaitsWindows(), "rollout " + name + ": " + r.Progress(), nil
	})

	switch {
	case err != nil || r.Phase == model.FleetDone:
		return r, err
	case r.Phase == model.FleetRunning:
		return r, model.Pendingf("rollout %s: %s", name, r.Progress()).
			WithHint("it goes on by itself; see pgctl operation list --planned")
	case r.Phase == model.FleetPaused:
		return r, model.Pendingf("rollout %s is paused", name).WithHint("run pgctl rollout continue %s", name)
	case r.Phase == model.FleetHalted && len(r.Evidence) > 0:
		return r, model.Errorf(model.CodeRefused, "rollout %s has halted: %s: %s", name, r.Evidence[0].Cluster,
			r.Evidence[0].Message).WithHint("nothing was taken back; see pgctl rollout show %s", name)
	}
	return r, model.Errorf(model.CodeRefused, "rollout %s is %s", name, r.Phase)
}
