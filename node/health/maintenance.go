package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// plannedWork returns the cluster's windows and planned work, or nil if it has neither.
func (h *Check) plannedWork() *api.MaintenanceStatus {
	c := h.Cluster
	m := h.Maintenance
	if c.Deleted != nil || c.Spec.Instances == 0 {
		return nil
	}

	s := &api.MaintenanceStatus{Windows: m.Windows(c), Open: true}
	s.Default = len(s.Windows) > 0 && len(c.Spec.MaintenanceWindows) == 0
	if w := m.WindowWait(c, h.Now); w != nil {
		s.Open = false
		s.NextWindow = w.Until
	}

	var causes model.RestartCauses
	for _, i := range h.Instances {
		if live := h.live[i.Incarnation]; live.RestartHeld || h.restartIsScheduled() {
			causes.Add(i.PendingRestart, nil)
		} else {
			causes.Add(i.PendingRestart, live.PendingRestart)
		}
	}
	s.ForSpec = len(causes.Parameters) > 0
	s.Pending = causes.Describe()
	if len(s.Pending) > 0 {
		s.Wait = m.RestartWait(c, causes, h.Now)
		h.restartWaits = s.Wait != nil
	}

	if primary, ok := h.leavingPrimary(); ok {
		s.Pending = append(s.Pending, "switchover, because "+primary.Name+" leaves host "+primary.Host)
		if w := m.SwitchoverWait(c, h.Now); w != nil {
			s.Wait = w
			h.switchoverWaits = true
		}
	}

	if c.UpgradePending() && c.Status.Upgrade.Active() {
		s.Pending = append(s.Pending, fmt.Sprint("upgrade to PostgreSQL ", c.Status.Upgrade.To))
		s.ForSpec = true
		s.Wait = cmp.Or(s.Wait, m.Wait(c, m.UpgradeRollout(c.Name), h.Now))
	}

	for _, r := range m.Rollouts {
		if r.Cluster == c.Name {
			s.Running = s.Running || r.Running
			s.Failure = cmp.Or(s.Failure, r.Failure)
		}
	}

	s.Summary = maintenanceSummary(s)
	if s.Summary == "" {
		return nil
	}
	return s
}

// restartIsScheduled reports whether changed parameters wait for pgctl restart --pending --at.
func (h *Check) restartIsScheduled() bool {
	l := h.Leadership
	return l != nil && l.Scheduled != nil && l.Scheduled.Task == model.TaskRestart && l.Scheduled.Pending
}

// leavingPrimary returns the primary if it must leave its host and its replacement has been placed.
func (h *Check) leavingPrimary() (*model.Instance, bool) {
	if h.Leadership == nil || len(h.desiredRunning()) <= h.Cluster.Spec.Instances {
		return nil, false
	}
	primary, ok := h.Instance(h.Leadership.Primary)
	return primary, ok && (primary.MoveTo != "" || slices.Contains(h.Drained, primary.Host))
}

// maintenanceSummary returns "" if there is nothing to say.
func maintenanceSummary(s *api.MaintenanceStatus) string {
	switch windows := strings.Join(s.Windows, ", "); {
	case s.Failure != "":
		return "failed: " + s.Failure
	case s.Running:
		return "in progress"
	case s.Wait != nil:
		return "pending work " + s.Wait.Message
	case len(s.Pending) > 0:
		return "pending work begins as soon as the cluster is ready"
	case len(s.Windows) == 0:
		return ""
	case s.Open:
		return "nothing is pending; the window is open (" + windows + " UTC)"
	default:
		return "nothing is pending; the window is closed (" + windows + " UTC)"
	}
}

// hasStalled reports whether r has failed and stopped since the last change of c.
func hasStalled(r model.Rollout, c *model.Cluster) bool {
	return r.Failure != "" && !r.Running && r.Revision > c.Revision
}
