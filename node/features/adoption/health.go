package adoption

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var codeOwnerChanging = problems.Declare("owner-changing",
	"The cluster is being adopted or released, and pgctl does not run it.")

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
	if !o.Stops() {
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
	h.Add(p)
	h.SkipRest()
}
