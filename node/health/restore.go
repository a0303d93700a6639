package health

import "github.com/pgctl/pgctl/api"

// checkPendingRestore reports whether the cluster is being stopped for a restore in place, which is then its only
// problem.
func (h *checker) checkPendingRestore() bool {
	defer h.refer(runbookCreation, len(h.problems))
	pending := h.Cluster.Status.Restore
	if pending == nil {
		return false
	}

	p := api.Problem{
		Level:   api.LevelDown,
		Message: "the instances are stopping for a restore",
		Hint:    "pgctl restore " + h.Cluster.Name + " --undo cancels it",
	}
	if !pending.Stopping {
		p.Level = api.LevelDegraded
		p.Message = "a restore is waiting for the latest WAL to be archived"
		if pending.Origin == nil {
			p.Message = "a restore is about to be undone"
		}
	}

	for _, i := range h.Instances {
		if pending.Stopping && h.Leadership != nil && h.unreachable(i.Incarnation) &&
			pending.WaitsFor(h.Leadership, i.Incarnation) {
			p.Instance = i.Name
			p.Host = i.Host
			p.Message = "a restore is waiting for " + i.Name + " to stop, but host " + i.Host + " is unreachable"
			p.Hint = "if you are certain that it is powered off, repeat the command with --old-primary-is-dead"
		}
	}

	h.add(p)
	return pending.Stopping
}
