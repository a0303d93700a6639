package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// checkSpec reports where a serving cluster does not match its spec yet. It skips pending changes of
// instances that already have a problem.
func (h *healthChecker) checkSpec() {
	defer h.refer(runbookChange, len(h.problems))
	l := h.Leadership
	if !l.Phase.Stable() || !l.Serving {
		return
	}

	for _, i := range h.Instances {
		if i.Desired == model.DesiredRemoved {
			h.add(Problem{
				Level:      LevelDegraded,
				Message:    i.Name + " is being removed",
				Instance:   i.Name,
				Host:       i.Host,
				Reason:     "it must leave the sync rule first",
				WaitingFor: h.refs(i.Incarnation),
				Concern:    ConcernRedundancy,
			})
			continue
		}
		known := func(p Problem) bool { return p.Instance == i.Name && p.Concern != ConcernOther }
		if slices.ContainsFunc(h.problems, known) {
			continue
		}

		work, hasWork := h.pendingWork(i)
		change, hasChange := h.pendingChange(i)
		add := func(p Problem) {
			p.Level = LevelDegraded
			p.Instance = i.Name
			p.Host = i.Host
			p.WaitingFor = h.refs(i.Incarnation)
			h.add(p)
		}
		if hasChange && (!hasWork || change.Concern == ConcernSpec) {
			add(change)
		}
		if hasWork {
			add(work)
		}
	}

	if l.Phase == model.Following { // the rest concerns writers
		return
	}
	h.checkLogins()
	h.checkPoolers()
	h.checkVirtualIPs()

	desired := h.Cluster.Spec.Durability
	switch running := len(h.desiredRunning()); {
	case l.Mode != desired.Mode && desired.Mode != "":
		h.add(Problem{
			Level:   LevelDegraded,
			Message: fmt.Sprintf("the cluster is in %s mode instead of %s mode", l.Mode, desired.Mode),
		})
	case running > h.Cluster.Spec.Instances && !h.switchoverWaits:
		reason := "instances are removed one at a time"
		if at := slices.IndexFunc(h.Instances, func(i *model.Instance) bool { return i.Lost }); at >= 0 {
			reason = h.Instances[at].Name + " is lost, and is removed once its replacement on " + h.Instances[at].MoveTo +
				" has joined"
		}
		h.add(Problem{
			Level:   LevelDegraded,
			Message: fmt.Sprintf("the cluster has %d instances instead of %d", running, h.Cluster.Spec.Instances),
			Reason:  reason,
			Concern: ConcernRedundancy,
		})
	case l.NextRule != nil && !slices.ContainsFunc(h.problems, func(p Problem) bool { return p.Concern != ConcernOther }):
		h.add(Problem{
			Level:      LevelDegraded,
			Message:    "the sync rule is changing",
			WaitingFor: h.refs(l.Primary),
			Reason:     "the primary has not confirmed the new rule yet",
			Concern:    ConcernRedundancy,
		})
	}
}

// InvalidDatabase begins a LiveStatus.LoginError that is about declared databases, whose names follow.
const InvalidDatabase = "an unfinished DROP DATABASE has left an invalid database: "

// checkLogins reports the settings that make logins fail. Standbys usually share the primary's, so each is listed once.
func (h *healthChecker) checkLogins() {
	defer h.refer(runbookClients, len(h.problems))
	seen := map[string]bool{"": true}
	for _, i := range h.Instances {
		if reason := h.live[i.Incarnation].LoginError; !seen[reason] && !h.unreachable(i.Incarnation) {
			seen[reason] = true
			hint := "install the library, or reset the parameter as a superuser with " +
				"PGOPTIONS='-c session_preload_libraries='"
			if strings.HasPrefix(reason, InvalidDatabase) {
				hint = "restore the cluster to a time before that, or finish the DROP DATABASE to get an empty database"
			}
			h.add(Problem{
				Level:         LevelDegraded,
				Message:       "clients cannot log in",
				Reason:        reason,
				Instance:      i.Name,
				Host:          i.Host,
				Hint:          hint,
				NeedsOperator: true,
			})
		}
	}
}

// checkDamage reports invalid pages, and what their repair depends on.
func (h *healthChecker) checkDamage(i *model.Instance) {
	defer h.refer(runbookDamage, len(h.problems))
	if !i.Damaged() {
		return
	}

	p := Problem{
		Level:    LevelDegraded,
		Message:  i.Name + " is damaged",
		Reason:   i.LastScrub().Damage,
		Instance: i.Name,
		Host:     i.Host,
		Hint:     "check the disk of " + i.Host + "; it is repaired once the others run and a scrub finds one intact",
		Concern:  ConcernOther,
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
	h.add(p)
}

func (h *healthChecker) checkPoolers() {
	defer h.refer(runbookClients, len(h.problems))
	for _, i := range h.Instances {
		if reason := h.live[i.Incarnation].PoolerError; reason != "" && !h.unreachable(i.Incarnation) {
			h.add(Problem{
				Level:   LevelDegraded,
				Message: "connection pooling on " + i.Host + " is not ready",
				Reason:  reason,
				Host:    i.Host,
			})
		}
	}
}

// checkVirtualIPs reports the virtual IPs that the spec asks for and that are missing or have no holder.
func (h *healthChecker) checkVirtualIPs() {
	defer h.refer(runbookClients, len(h.problems))
	c := h.Cluster
	if c.VirtualIPError != "" {
		h.add(Problem{
			Level:   LevelDegraded,
			Message: "a virtual IP is missing",
			Reason:  c.VirtualIPError,
			Hint:    "see pgctl vip pool list; allocation is retried automatically",
		})
		return
	}

	for _, service := range model.Services {
		_, wanted := c.Spec.VirtualIPs[service]
		held := func(v model.VirtualIP) bool {
			return v.Service == service && (v.Host != "" || service == model.ServicePrimary)
		}
		if wanted && !slices.ContainsFunc(c.VirtualIPs, held) {
			h.add(Problem{Level: LevelDegraded, Message: fmt.Sprintf("no host has a virtual IP of the %s yet", service)})
		}
	}
}

// checkRollback reports a change of parameters that was undone.
func (h *healthChecker) checkRollback() {
	defer h.refer(runbookChange, len(h.problems))
	if r := h.Cluster.Rollback; r != nil {
		h.add(Problem{
			Level:         LevelDegraded,
			Message:       r.Summary(),
			Reason:        r.Reason,
			NeedsOperator: true,
			Hint:          "apply a corrected manifest, or the same one after removing the cause",
		})
	}
}

// pendingWork returns the first request that i has yet to carry out and that does not stem from the spec, if any.
func (h *healthChecker) pendingWork(i *model.Instance) (Problem, bool) {
	switch waits := h.switchoverWaits && i.Incarnation == h.Leadership.Primary; {
	case i.Reinit && !i.Damaged():
		return Problem{
			Message: i.Name + " will be reinitialized",
			Concern: ConcernRedundancy,
			Reason:  "requested by an operator; it must leave the sync rule first",
		}, true
	case i.Lost && i.MoveTo != "":
		return Problem{
			Message: i.Name + " is being rebuilt on " + i.MoveTo,
			Concern: ConcernOther,
			Reason:  "host " + i.Host + " is lost; if it returns first, the copy is canceled",
		}, true
	case i.MoveTo != "" && !waits:
		return Problem{
			Message: i.Name + " is moving to " + i.MoveTo,
			Reason:  "its replacement there must join first",
			Hint:    "to keep it on " + i.Host + ", run pgctl move " + i.Name + " --cancel",
			Concern: ConcernOther,
		}, true
	case slices.Contains(h.Drained, i.Host) && !waits:
		return Problem{
			Message: i.Name + " will move off " + i.Host + ", which is drained",
			Concern: ConcernOther,
			Reason:  "its replacement on another host must join first, and a primary needs a successor",
			Hint:    "if this persists, no other host is eligible or has room: add one, or run pgctl host undrain " + i.Host,
		}, true
	case i.PendingRestart != "" && !h.restartWaits:
		return Problem{
			Message: i.Name + " will be restarted",
			Reason:  "requested by an operator",
			Concern: ConcernOther,
			Hint:    "instances restart when the cluster is otherwise healthy, standbys first",
		}, true
	}
	return Problem{}, false
}

// pendingChange returns the first change that i has yet to complete, if any.
func (h *healthChecker) pendingChange(i *model.Instance) (Problem, bool) {
	live := h.live[i.Incarnation]
	reachable := !h.NoHeartbeats && !h.unreachable(i.Incarnation) && live.State == StateRunning
	spec := &h.Cluster.Spec
	shouldBeSynchronous := i.Desired == model.DesiredRunning && spec.Acks() > 0 && !spec.Tags[i.Name].AsyncOnly() &&
		!spec.Durability.AcrossDataCenters && !live.Lagging

	switch l := h.Leadership; {
	case reachable && i.Restart != live.Restarted:
		return Problem{Message: i.Name + " is restarting", Reason: "a restart was requested"}, true
	case reachable && len(live.PendingRestart) > 0 && !live.RestartHeld && !h.restartWaits:
		p := Problem{
			Message: i.Name + " has a pending restart",
			Drift:   true,
			Reason:  "changed parameters: " + strings.Join(live.PendingRestart, ", "),
		}
		p.Hint = "instances restart when the cluster is otherwise healthy, standbys first"
		if l.Paused {
			p.Hint = "the instance restarts when automatic failover is resumed"
			p.NeedsOperator = live.AppliedRevision >= h.Cluster.Revision
		}
		return p, true
	case reachable && live.SpecError != "" && live.SpecErrorRevision >= h.Cluster.Revision:
		return Problem{
			Message:       i.Name + " does not run with the declared settings",
			Reason:        live.SpecError,
			Hint:          "correct the manifest, or remove the cause",
			Drift:         true,
			NeedsOperator: true,
		}, true
	case reachable && live.AppliedRevision < h.Cluster.Revision:
		return Problem{
			Message: i.Name + " has not applied the current spec yet",
			Hint:    "if this persists, see pgctl events " + h.Cluster.Name,
		}, true
	case reachable && live.LimitsRaised && !h.restartWaits:
		return Problem{
			Message: i.Name + " has higher limits than declared",
			Drift:   true,
			Reason:  "a standby can lower max_connections and the like only once it has replayed the primary's change",
		}, true
	case reachable && len(live.PendingRestart) > 0 && !h.restartWaits:
		return Problem{
			Message:       i.Name + " has a pending restart that no plan announced",
			Drift:         true,
			NeedsOperator: true,
			Reason:        "changed by ALTER SYSTEM or an upgrade of pgctl: " + strings.Join(live.PendingRestart, ", "),
			Hint:          "run pgctl restart " + h.Cluster.Name + " --pending, or undo the change",
			Concern:       ConcernOther,
		}, true
	case l.Phase == model.Following:
	case reachable && l.Mode == model.Lease && i.Incarnation != l.Primary && live.FailsafePrimary != l.Primary:
		return Problem{
			Message: i.Name + " is not a failover candidate yet",
			Reason:  "the primary has not included it in its failsafe check yet",
			Concern: ConcernRedundancy,
		}, true
	case l.Mode == model.Quorum && i.Incarnation != l.Primary && shouldBeSynchronous && !l.Rule.HasStandby(i.Incarnation):
		return Problem{
			Message: i.Name + " is not a synchronous standby yet",
			Reason:  "it has not been streaming long enough",
			Concern: ConcernRedundancy,
		}, true
	}
	return Problem{}, false
}

// checkStopped reports instances of a stopped or deleted cluster that may still be running.
func (h *healthChecker) checkStopped() {
	defer h.refer(runbookHost, len(h.problems))
	for _, i := range h.Instances {
		live, reachable := h.live[i.Incarnation]
		if reachable && (live.State == StateStopped || live.State == StateFailed) || h.NoHeartbeats {
			continue // trust the last report, however old
		}

		if h.unreachable(i.Incarnation) {
			h.add(Problem{
				Level:      LevelStopped,
				Message:    i.Name + " is not known to have stopped",
				Reason:     "no heartbeat from its host",
				Instance:   i.Name,
				Host:       i.Host,
				WaitingFor: h.refs(i.Incarnation),
			})
		} else {
			h.add(Problem{
				Level:      LevelDegraded,
				Message:    i.Name + " is being stopped",
				Instance:   i.Name,
				Host:       i.Host,
				WaitingFor: h.refs(i.Incarnation),
			})
		}
	}
}
