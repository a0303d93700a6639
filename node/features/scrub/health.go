package scrub

import (
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

const runbookDamage = "docs/runbooks.md#pages-are-damaged"

var problems health.Catalog

var codePagesDamaged = problems.Declare("pages-damaged", runbookDamage,
	"A scrub has found invalid or unreadable pages.")

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "scrub",
		Problems: problems,
		Checks:   health.Checks{health.StageInstances: checkInstances},
	}
}

func checkInstances(h *health.Check) {
	for _, i := range h.Instances {
		checkDamage(h, i)
		checkDispute(h, i)
	}
}

// checkDamage reports invalid pages, and what their repair depends on.
func checkDamage(h *health.Check, i *model.Instance) {
	if !i.Damaged() {
		return
	}

	p := api.Problem{
		Code:     codePagesDamaged,
		Level:    api.LevelDegraded,
		Message:  i.Name + " is damaged",
		Reason:   i.LastScrub().Damage,
		Instance: i.Name,
		Host:     i.Host,
		Hint:     "check the disk of " + i.Host + "; it is repaired once the others run and a scrub finds one intact",
		Concern:  api.ConcernOther,
	}
	switch {
	case !slices.ContainsFunc(h.Instances, func(other *model.Instance) bool { return !other.Damaged() }):
		p.Hint = "no instance is intact; restore a backup, or drop the relation and scrub again"
		p.NeedsOperator = true
	case i.LastScrub().RepairObstacle() != "":
		p.Hint = "it is not repaired: " + i.LastScrub().RepairObstacle()
		p.NeedsOperator = true
	case h.Leadership.Paused || h.Leadership.Phase == model.Following:
		p.Hint = "a paused or standby cluster is not repaired by itself; see pgctl reinit"
		p.NeedsOperator = true
	}
	h.Add(p)
}

var codeInstancesDiffer = problems.Declare("instances-differ", "docs/runbooks.md#instances-differ",
	"Two instances have different data, and a scrub cannot tell which is right.")

// checkDispute reports a difference between instances that only an operator can settle.
func checkDispute(h *health.Check, i *model.Instance) {
	if !isDisputed(*i) {
		return
	}

	h.Add(api.Problem{
		Code:     codeInstancesDiffer,
		Level:    api.LevelDegraded,
		Message:  i.Name + " differs from another instance, so none is repaired",
		Reason:   i.LastScrub().Dispute,
		Instance: i.Name,
		Host:     i.Host,
		Hint: "query the table on both, run pgctl reinit for the one that is wrong, and then pgctl backup scrub " +
			i.Cluster,
		Concern:       api.ConcernOther,
		NeedsOperator: true,
	})
}
