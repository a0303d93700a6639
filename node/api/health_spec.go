package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// checkSpec reports where a serving cluster does not match its spec yet. It skips pending changes of
// instances that already have a problem.
func (h *healthChecker) checkSpec() {
	l := h.Leadership
	if l.Phase != model.Steady || !l.Serving {
		return
	}
	for _, i := range h.Instances {
		if i.Desired == model.DesiredRemoved {
			h.add(Problem{
				Level: LevelDegraded, What: i.Name + " is being removed", Instance: i.Name, Host: i.Host,
				Why: "it must leave the sync rule first", EndedBy: h.refs(i.Incarnation),
			})
			continue
		}
		known := slices.ContainsFunc(h.problems, func(p Problem) bool { return p.Instance == i.Name })
		if p, ok := h.pendingChange(i); ok && !known {
			p.Level, p.Instance, p.Host, p.EndedBy = LevelDegraded, i.Name, i.Host, h.refs(i.Incarnation)
			h.add(p)
		}
	}
	desired := h.Cluster.Spec.Durability
	switch running := h.desiredRunning(); {
	case l.Mode != desired.Mode && desired.Mode != "":
		h.add(Problem{
			Level: LevelDegraded,
			What:  fmt.Sprintf("the cluster is in %s mode instead of %s mode", l.Mode, desired.Mode),
		})
	case running > h.Cluster.Spec.Instances:
		h.add(Problem{
			Level: LevelDegraded,
			What:  fmt.Sprintf("the cluster has %d instances instead of %d", running, h.Cluster.Spec.Instances),
			Why:   "instances are removed one at a time",
		})
	case l.NextRule != nil && len(h.problems) == 0:
		h.add(Problem{
			Level: LevelDegraded, What: "the sync rule is changing", EndedBy: h.refs(l.Primary),
			Why: "the primary has not confirmed the new rule yet",
		})
	}
}

// pendingChange returns the first change that i has yet to complete, if any.
func (h *healthChecker) pendingChange(i *model.Instance) (Problem, bool) {
	live := h.live[i.Incarnation]
	reachable := !h.Blind && !h.unreachable(i.Incarnation) && live.State == StateRunning
	switch l := h.Leadership; {
	case reachable && i.Restart != live.Restarted:
		return Problem{What: i.Name + " is restarting", Why: "a restart was requested"}, true
	case i.Reinit:
		return Problem{
			What: i.Name + " will be reinitialized",
			Why:  "requested by an operator; it must leave the sync rule first",
		}, true
	case slices.Contains(h.Drained, i.Host):
		return Problem{
			What: i.Name + " will move off " + i.Host + ", which is drained",
			Why:  "its replacement on another host must join first",
			Do:   "if this persists, no other host is eligible: add one, or run pgctl host undrain " + i.Host,
		}, true
	case i.PendingRestart != "":
		return Problem{
			What: i.Name + " will be restarted", Why: "requested by an operator",
			Do: "instances restart when the cluster is otherwise healthy, standbys first",
		}, true
	case reachable && len(live.Pending) > 0:
		p := Problem{
			What: i.Name + " has a pending restart",
			Why:  "changed parameters: " + strings.Join(live.Pending, ", "),
		}
		if p.Do = "instances restart when the cluster is otherwise healthy, standbys first"; l.Paused {
			p.Do = "the instance restarts when automatic failover is resumed"
		}
		return p, true
	case reachable && live.Applied < h.Cluster.Revision:
		return Problem{
			What: i.Name + " has not applied the current spec yet",
			Do:   "if this persists, see pgctl events " + h.Cluster.Name,
		}, true
	case reachable && l.Mode == model.Lease && i.Incarnation != l.Primary && live.Listed != l.Primary:
		return Problem{
			What: i.Name + " is not a failover candidate yet",
			Why:  "the primary has not included it in its failsafe check yet",
		}, true
	case l.Mode == model.Quorum && i.Incarnation != l.Primary && i.Desired == model.DesiredRunning &&
		!l.Rule.HasStandby(i.Incarnation) && h.Cluster.Spec.Acks() > 0 && !h.Cluster.Spec.Tags[i.Name].AsyncOnly() &&
		!h.Cluster.Spec.Durability.AcrossDataCenters:
		return Problem{
			What: i.Name + " is not a synchronous standby yet", Why: "it has not been streaming long enough",
		}, true
	}
	return Problem{}, false
}

// checkStopped reports instances of a stopped or deleted cluster that may still be running.
func (h *healthChecker) checkStopped() {
	for _, i := range h.Instances {
		live, reachable := h.live[i.Incarnation]
		if reachable && (live.State == StateStopped || live.State == StateFailed) || h.Blind {
			continue // trust the last report, however old
		}
		if h.unreachable(i.Incarnation) {
			h.add(Problem{
				Level: LevelStopped, What: i.Name + " is not known to have stopped",
				Why: "no heartbeat from its host", Instance: i.Name, Host: i.Host,
				EndedBy: h.refs(i.Incarnation),
			})
		} else {
			h.add(Problem{
				Level: LevelDegraded, What: i.Name + " is being stopped", Instance: i.Name, Host: i.Host,
				EndedBy: h.refs(i.Incarnation),
			})
		}
	}
}
