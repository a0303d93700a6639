package health

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// moveLimit is how long a move or a drain may take from the placement of the new instance, unless that is still being
// copied.
const moveLimit = 10 * time.Minute

// moveEffects are the problems that say only that an instance is being replaced.
var moveEffects = []model.ProblemCode{
	codeInstanceMoving,
	codeInstanceOnDrainedHost,
	codeInstancesSurplus,
	codeInstanceLeaving,
}

// excuseMove gives the severity info to the effects of a move or a drain that makes progress. They still lower the
// health, but alert nobody until the move is stuck or something fails.
func (h *Check) excuseMove(problems []api.Problem) {
	leaves := func(i *model.Instance) bool { return i.MoveTo != "" || slices.Contains(h.Drained, i.Host) }
	arrives := func(i *model.Instance) bool {
		isNew := !i.Added.IsZero() && h.Now.Sub(i.Added).Abs() < moveLimit
		return !leaves(i) && (isNew || h.isJoining(i))
	}
	hasReplacement := len(h.Instances) > h.Cluster.Spec.Instances && slices.ContainsFunc(h.Instances, arrives)
	if !hasReplacement || !slices.ContainsFunc(h.Instances, leaves) || h.showsFault() {
		return
	}

	for n := range problems {
		if slices.Contains(moveEffects, problems[n].Code) {
			problems[n].Severity = model.SeverityInfo
		}
	}
}
