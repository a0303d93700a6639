package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// checkColdStart reports a primary that waits to be compared, or that a pause keeps from being replaced afterwards. It
// returns false if there is none.
func (h *Check) checkColdStart() bool {
	l := h.Leadership
	former, known := h.Instance(l.Rule.Primary)
	if l.ColdStart == "" || l.Switchover != nil || !known {
		return false
	}

	p := api.Problem{Level: api.LevelDown, Instance: former.Name, Host: former.Host}
	text, failed := h.failure(former)
	switch {
	case l.ColdStart == model.ColdComparing:
		p.Code = codeComparisonRunning
		p.Message = "primary " + former.Name + " has not started yet"
		p.Reason = "its host or daemon has restarted, so its WAL is first compared with the other copies"
		p.WaitingFor = h.refsExcept("")
	case l.Paused && failed:
		p.Code = codePrimaryUnavailable
		p.Message = "primary " + former.Name + " is unavailable"
		p.Reason = text
		h.adviseFailover(&p, former)
	default:
		return false
	}
	h.Add(p)
	return true
}

// checkRevert reports what the controller has recorded about copies that went back in time. It returns false if there
// is nothing, or an operator has decided.
func (h *Check) checkRevert() bool {
	l := h.Leadership
	r := l.Revert
	if r == nil || (l.Switchover != nil && l.Switchover.Lossy) {
		return false
	}

	p := api.Problem{
		Code:          codeReverted,
		Level:         api.LevelDown,
		Reason:        h.describeCopies(r),
		RootCause:     true,
		NeedsOperator: true,
	}
	if len(r.Instances) > 0 {
		p.Instance = h.name(r.Instances[0].Incarnation)
		p.Message = h.describeReverted(r)
	}

	switch {
	case r.Archive.Known():
		h.explainRepositoryAhead(&p, r)
	case len(r.Ahead) > 0:
		h.explainFork(&p, r)
	case r.Best == "":
		p.NeedsOperator = false
		p.Hint = "wait until the instances have reported their WAL positions"
	default:
		h.explainBestCopy(&p, r)
	}
	h.Add(p)
	return true
}

func (h *Check) describeReverted(r *model.Revert) string {
	var names []string
	for _, c := range r.Instances {
		names = append(names, h.name(c.Incarnation))
	}

	text := strings.Join(names, " and ") + " went back in time"
	if len(r.Restarted) > 0 && r.Best != "" {
		text += fmt.Sprintf("; %s restarted too, with less WAL than %s", h.names(r.Restarted), h.name(r.Best))
	}
	return text
}

// describeCopies says where the WAL of each instance ends.
func (h *Check) describeCopies(r *model.Revert) string {
	var parts []string
	for _, i := range h.Instances {
		c, reverted := r.Instance(i.Incarnation)
		switch end := h.endOf(i.Incarnation); {
		case reverted:
			parts = append(parts, fmt.Sprintf("%s has WAL up to %s but had %s", i.Name, c.End, c.Had))
		case h.Unreachable(i.Incarnation):
			parts = append(parts, i.Name+" does not answer")
		case end.Known():
			parts = append(parts, fmt.Sprintf("%s has WAL up to %s", i.Name, end))
		}
	}
	return strings.Join(parts, "; ")
}

func (h *Check) endOf(incarnation model.Incarnation) model.Position {
	live := h.live[incarnation]
	return model.Position{Timeline: live.Timeline, LSN: live.LSN}
}

// explainBestCopy completes p if one instance has the WAL of all that answer.
func (h *Check) explainBestCopy(p *api.Problem, r *model.Revert) {
	best := h.name(r.Best)
	if len(r.Instances) == 0 {
		p.Code = codeElectionBlocked
		p.Message = "the cluster has no primary: " + best + " has the most WAL, and is not elected automatically"
	}

	p.Command = h.failoverCommand(best, !r.Lossless)
	p.RisksData = !r.Lossless
	p.Hint = "promote " + best + ", which has the WAL of all instances that answer"
	if !r.Lossless {
		p.Hint += "; commits that it had not received would be lost"
	}

	if silent := h.silentInstances(); len(silent) > 0 {
		p.WaitingFor = h.refs(silent...)
		p.Hint = "start " + h.names(silent) + " if you can; or else " + p.Hint
	}
}

// silentInstances returns those that should be running and do not answer.
func (h *Check) silentInstances() []model.Incarnation {
	return slices.DeleteFunc(h.desiredRunning(), func(i model.Incarnation) bool { return !h.Unreachable(i) })
}

// explainRepositoryAhead completes p if no instance has all archived WAL. pgctl cannot tell who has written that.
func (h *Check) explainRepositoryAhead(p *api.Problem, r *model.Revert) {
	name := h.Cluster.Name
	p.Code = codeRepositoryAhead
	p.RisksData = true
	p.Instance = ""
	p.Message = "the repository has later WAL than any instance"
	p.Reason = fmt.Sprintf("it ends at %s; %s", r.Archive, p.Reason)

	if len(r.Absent) > 0 {
		p.WaitingFor = h.refs(r.Absent...)
		p.Hint = fmt.Sprintf("start %s first, which may have commits that were never archived; "+
			"only if that is impossible, run %s", h.names(r.Absent), Command("restore", name, "--old-primary-is-dead"))
		return
	}

	p.Command = Command("restore", name, "--confirm", name)
	p.Hint = fmt.Sprintf("if the hosts were reverted, restore the cluster from the repository; "+
		"to look at that data first, run pgctl clone %s %[1]s-later; "+
		"if it is unwanted, or a test copy has written it, run pgctl failover %[1]s --to %s --allow-data-loss",
		name, h.name(r.Best))
}

// explainFork completes p if the best instance lacks commits of another. Only an operator can choose between them.
func (h *Check) explainFork(p *api.Problem, r *model.Revert) {
	best := h.name(r.Best)
	other := h.name(r.Ahead[0].Incarnation)
	p.Instance = other
	p.RisksData = true
	p.Message = fmt.Sprintf("%s has WAL up to %s, which %s lacks", other, r.Ahead[0].End, best)
	p.Hint = fmt.Sprintf("choose a side with pgctl failover %s --to %s --allow-data-loss, or with --to %s; "+
		"the data of the other is kept; to read it first, run %s",
		h.Cluster.Name, best, other, h.cloneCommand(other))

	if live := h.live[r.Best]; live.Role == api.RolePrimary && live.Open {
		p.Code = codeCommitsMissing
		p.Level = api.LevelDegraded
	}
}

// explainMissingCommits completes p for a standby that has returned with commits that the primary lacks.
func (h *Check) explainMissingCommits(p *api.Problem, i *model.Instance) {
	missing := h.live[i.Incarnation].Missing
	p.Code = codeCommitsMissing
	p.RootCause = true
	p.NeedsOperator = true
	p.RisksData = true
	p.WaitingFor = nil
	p.Message = i.Name + " has commits that the primary lacks"
	p.Reason = fmt.Sprintf("hosts went back in time while it was away; only it has the WAL from %s", missing)
	if end := h.endOf(h.Leadership.Primary); end.Known() {
		p.Reason += fmt.Sprintf("; %s has continued from there to %s", h.name(h.Leadership.Primary), end)
	}
	p.Hint = fmt.Sprintf("read them in a clone with %s, and then run pgctl instance reinit %s; "+
		"or give up the primary's side with pgctl failover %s --to %[2]s --allow-data-loss",
		h.cloneCommand(i.Name), i.Name, h.Cluster.Name)
}

func (h *Check) cloneCommand(instance string) string {
	return Command("clone", h.Cluster.Name, h.Cluster.Name+"-missing", "--instance", instance)
}

func (h *Check) failoverCommand(to string, allowDataLoss bool) string {
	args := []string{"failover", h.Cluster.Name, "--to", to}
	if allowDataLoss {
		args = append(args, "--allow-data-loss")
	}
	return Command(append(args, "--yes")...)
}
