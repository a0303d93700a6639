package backend

import (
	"context"
	"reflect"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// UnloggedTables implements [Controller].
func (c LeaderController) UnloggedTables(ctx context.Context, cluster *model.Cluster) model.UnloggedTables {
	return c.Node.UnloggedTables(ctx, cluster)
}

// unloggedWarnings says what the unlogged tables of a running cluster mean for changes that could cause a switchover.
func (h *handlers) unloggedWarnings(
	ctx context.Context, current, wanted *model.Cluster, changes []api.Change,
) (warnings []string) {
	restarts := wanted.Spec.Instances > 1 && needsRestart(changes)
	moves := !reflect.DeepEqual(current.Spec.Placement, wanted.Spec.Placement)
	if current.Spec.Instances == 0 || (!restarts && !moves) {
		return nil
	}

	found := h.Controller.UnloggedTables(ctx, wanted)
	if restarts && found.AtRisk() {
		warnings = append(warnings, "the primary restarts in place, with a longer outage, because "+found.Warning())
	}
	if moves && found.AtRisk() {
		warnings = append(warnings, "if the placement no longer allows the host of the primary, "+found.Warning())
	}
	return warnings
}

func needsRestart(changes []api.Change) bool {
	return slices.ContainsFunc(changes, func(c api.Change) bool { return c.Effect == api.EffectRestart })
}
