package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// checkSpec looks for what works but is not yet as the declaration says. What was found before about an
// instance is not said again in other words.
func (h *healthChecker) checkSpec() {
	l := h.Leadership
	if l.Phase != model.Steady || !l.Serving {
		return
	}
	for _, i := range h.Instances {
		if i.Desired == model.DesiredRemoved {
			h.add(Problem{
				Level: LevelDegraded, What: i.Name + " is being removed", Instance: i.Name, Host: i.Host,
				Why: "commits let go of it first", EndedBy: h.refs(i.Incarnation),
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
		h.add(Problem{Level: LevelDegraded, What: fmt.Sprintf("it is in %s mode instead of %s mode", l.Mode, desired.Mode)})
	case running > h.Cluster.Spec.Instances:
		h.add(Problem{
			Level: LevelDegraded, What: fmt.Sprintf("it has %d instances instead of %d", running, h.Cluster.Spec.Instances),
			Why: "one is removed after the other",
		})
	case l.NextRule != nil && len(h.problems) == 0:
		h.add(Problem{
			Level: LevelDegraded, What: "what a commit waits for is being changed", EndedBy: h.refs(l.Primary),
			Why: "the leader has not confirmed it yet",
		})
	}
}

// pendingChange says what keeps a running instance from being as declared.
func (h *healthChecker) pendingChange(i *model.Instance) (Problem, bool) {
	live := h.live[i.Incarnation]
	reachable := !h.Blind && !h.unreachable(i.Incarnation) && live.State == StateRunning
	switch l := h.Leadership; {
	case reachable && i.Restart != live.Restarted:
		return Problem{What: i.Name + " restarts", Why: "a restart was ordered"}, true
	case i.Reinit:
		return Problem{What: i.Name + " is to be copied anew", Why: "an operator ordered it; commits stop waiting for it first"}, true
	case slices.Contains(h.Drained, i.Host):
		return Problem{
			What: i.Name + " is to leave " + i.Host + ", which is drained", Why: "a copy on another host joins first",
			Do: "if it lasts, no other host may carry one: add a host, or pgctl host undrain " + i.Host,
		}, true
	case i.PendingRestart != "":
		return Problem{What: i.Name + " is to restart", Why: "an operator ordered it", Do: "it does while the cluster is well, standbys first"}, true
	case reachable && len(live.Pending) > 0:
		p := Problem{What: i.Name + " waits for a restart", Why: "it takes over " + strings.Join(live.Pending, ", ")}
		if p.Do = "it is restarted while the cluster is well, standbys first"; l.Paused {
			p.Do = "it is restarted when automatic failover is resumed"
		}
		return p, true
	case reachable && live.Applied < h.Cluster.Revision:
		return Problem{
			What: i.Name + " has not taken over the declaration yet", Do: "if it lasts, see pgctl events " + h.Cluster.Name,
		}, true
	case reachable && l.Mode == model.Lease && i.Incarnation != l.Primary && live.Listed != l.Primary:
		return Problem{What: i.Name + " cannot take over yet", Why: "the leader has yet to tell it that it would ask it before it goes on without the servers"}, true
	case l.Mode == model.Quorum && i.Incarnation != l.Primary && i.Desired == model.DesiredRunning && !l.Rule.HasStandby(i.Incarnation) &&
		h.Cluster.Spec.Acks() > 0 && !h.Cluster.Spec.Tags[i.Name].AsyncOnly() && !h.Cluster.Spec.Durability.AcrossDataCenters:
		return Problem{What: "commits cannot wait for " + i.Name + " yet", Why: "it has not streamed well for long enough"}, true
	}
	return Problem{}, false
}

// checkStopped are the instances that run although the cluster is to be stopped.
func (h *healthChecker) checkStopped() {
	for _, i := range h.Instances {
		live, reachable := h.live[i.Incarnation]
		if reachable && (live.State == StateStopped || live.State == StateFailed) || h.Blind {
			continue // its last word
		}
		if h.unreachable(i.Incarnation) {
			h.add(Problem{
				Level: LevelStopped, What: i.Name + " is not known to have stopped", Why: "its host is not heard", Instance: i.Name, Host: i.Host,
				EndedBy: h.refs(i.Incarnation),
			})
		} else {
			h.add(Problem{
				Level: LevelDegraded, What: i.Name + " is being stopped", Instance: i.Name, Host: i.Host, EndedBy: h.refs(i.Incarnation),
			})
		}
	}
}
