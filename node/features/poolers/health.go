package poolers

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var codePoolerNotReady = problems.Declare("pooler-not-ready",
	"Connection pooling on a host does not work.")

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "poolers",
		Problems: problems,
		Passing:  []model.ProblemCode{codePoolerNotReady},
		Checks:   health.Checks{health.StageClients: checkPoolers},
	}
}

func checkPoolers(h *health.Check) {
	for _, i := range h.Instances {
		if reason := h.LiveOf(i.Incarnation).PoolerError; reason != "" && !h.Unreachable(i.Incarnation) {
			h.Add(api.Problem{
				Code:    codePoolerNotReady,
				Level:   api.LevelDegraded,
				Message: "connection pooling on " + i.Host + " is not ready",
				Reason:  reason,
				Host:    i.Host,
			})
		}
	}
}
