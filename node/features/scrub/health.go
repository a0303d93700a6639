package scrub

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var codePagesDamaged = problems.Declare("pages-damaged",
	"A scrub has found invalid or unreadable pages.")

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "scrub",
		Problems: problems,
		Checks:   health.Checks{health.StageInstances: checkInstances},
		Describe: describeNextRun,
	}
}

// describeNextRun adds the time at which the first instance is due.
func describeNextRun(h *health.Check, status *api.ClusterStatus) {
	if h.Settings == nil || h.Cluster.Deleted != nil || h.Cluster.Spec.Instances == 0 {
		return
	}
	every := time.Duration(interval.Get(h.Settings))
	if every == 0 || len(h.Instances) == 0 {
		return
	}

	var scrubbed []time.Time
	for _, i := range h.Instances {
		scrubbed = append(scrubbed, cmp.Or(i.LastScrub().Finished, h.Cluster.Status.Created))
	}
	due := slices.MinFunc(scrubbed, time.Time.Compare).Add(every)
	status.NextRuns = append(status.NextRuns, api.NewNextRun(model.OpScrub, "", due, h.Now))
}

func checkInstances(h *health.Check) {
	var all []model.Instance
	for _, i := range h.Instances {
		all = append(all, *i)
	}

	for _, i := range h.Instances {
		checkDamage(h, i, all)
		checkDispute(h, i)
		checkHold(h, i, all)
	}
}

// checkDamage reports invalid pages, and what their repair depends on.
func checkDamage(h *health.Check, i *model.Instance, all []model.Instance) {
	if !i.Damaged() {
		return
	}

	p := api.Problem{
		Code:     codePagesDamaged,
		Level:    api.LevelDegraded,
		Message:  i.Name + " is damaged",
		Reason:   i.Verdict().Reason,
		Instance: i.Name,
		Host:     i.Host,
		Hint:     "check the disk of " + i.Host + "; it is repaired once the others run and a scrub finds one intact",
		Concern:  api.ConcernOther,
	}
	noneIntact := !slices.ContainsFunc(all, func(other model.Instance) bool { return !other.Damaged() })
	mayTakeOver := func(other model.Instance) bool { return other.Name != i.Name && isPromotable(h.Cluster, other) }
	switch {
	case noneIntact && len(h.Cluster.RepairSources()) == 0:
		p.Hint = "no instance is intact, and no intact backup leads to the present; restore an earlier time, or drop " +
			"the relation and scrub again"
		p.NeedsOperator = true
	case i.Incarnation == h.Leadership.Primary && !slices.ContainsFunc(all, mayTakeOver):
		p.Hint = "no standby can take over; to repair it without an outage, " +
			"run pgctl instance move " + i.Name + " --to-host HOST, or raise numberOfInstances"
		p.NeedsOperator = true
	case i.LastScrub().RepairObstacle() != "":
		p.Hint = "it is not repaired: " + i.LastScrub().RepairObstacle()
		p.NeedsOperator = true
	case h.Leadership.Paused || h.Leadership.Phase == model.Following:
		p.Hint = "a paused or standby cluster is not repaired by itself; see pgctl instance reinit"
		p.NeedsOperator = true
	case noneIntact:
		p.Hint = "check the disk of " + i.Host + "; no instance is intact, so a standby is built from the repository"
	}
	h.Add(p)
}

var codeInstanceHeld = problems.Declare("instance-held",
	"An instance is not removed, because it may have the last intact data.")

// checkHold reports a standby that a move, a drain or a lower number of instances would otherwise remove.
func checkHold(h *health.Check, i *model.Instance, all []model.Instance) {
	reason := i.HoldReason(all)
	if reason == "" || i.Desired != model.DesiredRunning || i.Incarnation == h.Leadership.Primary {
		return
	}

	leaves := func(other model.Instance) bool {
		return other.MoveTo != "" || slices.Contains(h.Drained, other.Host) || other.Desired == model.DesiredRemoved
	}
	staying := slices.DeleteFunc(slices.Clone(all), leaves)
	if !leaves(*i) && len(staying) <= h.Cluster.Spec.Instances {
		return
	}

	h.Add(api.Problem{
		Code:     codeInstanceHeld,
		Level:    api.LevelDegraded,
		Message:  i.Name + " is kept on " + i.Host,
		Reason:   reason,
		Instance: i.Name,
		Host:     i.Host,
		Hint:     "it can be removed once another instance has passed a scrub",
		Concern:  api.ConcernOther,
	})
}

var codeInstancesDiffer = problems.Declare("instances-differ",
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
		Hint: "query the table on both, run pgctl instance reinit for the one that is wrong, and then pgctl backup scrub " +
			i.Cluster,
		Concern:       api.ConcernOther,
		NeedsOperator: true,
	})
}
