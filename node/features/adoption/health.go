package adoption

import (
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var (
	codeOwnerChanging = problems.Declare("owner-changing",
		"The cluster is being adopted or released, and pgctl does not run it.")
	codeOwnerChangeStuck = problems.Declare("owner-change-stuck",
		"An adoption or release waits for a host that is down, or on which its step fails.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "adoption",
		Problems: problems,
		Passing:  []model.ProblemCode{codeOwnerChanging},
		Checks:   health.Checks{health.StageReplacement: checkOwnerChange},
	}
}

func checkOwnerChange(h *health.Check) {
	o := h.Cluster.Status.OwnerChange
	if !o.Stops() && !o.In(model.StepStart) {
		return
	}

	p := api.Problem{
		Code:    codeOwnerChanging,
		Level:   api.LevelDegraded,
		Message: "the cluster is being released",
		Reason:  o.Step.Describe(),
		Hint:    "see pgctl operation list " + h.Cluster.Name,
	}
	if o.Kind == model.OpAdopt {
		p.Message = "the cluster is being adopted"
	}
	if o.Failure != "" {
		p.Message = "the adoption has failed, and the cluster is returning to its former owner"
	}
	if pending := o.Pending(); o.Obstacle != "" && len(pending) > 0 {
		p.Code = codeOwnerChangeStuck
		p.Reason = "step " + string(o.Step) + ": " + o.Obstacle
		p.Hint = "the step is repeated, so remove the cause on " + strings.Join(pending, ", ") +
			"; to go on without a host that stays off for good, run pgctl host remove " + pending[0]
	}
	h.Add(p)
	h.SkipRest()
}
