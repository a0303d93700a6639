package model

import (
	"fmt"
	"slices"
	"time"
)

// Work is a kind of planned work that disrupts a cluster's clients. Failovers and repairs are not planned work.
type Work string

// Kinds of work.
const (
	WorkRestart Work = "restart" // a rolling restart, or the switchover with which a primary leaves its host
	WorkUpgrade Work = "upgrade" // a major version upgrade
)

// Kinds returns the kinds of operations that carry out w, or any planned work if w is empty.
func (w Work) Kinds() []OperationKind {
	switch w {
	case WorkRestart:
		return []OperationKind{OpRestart, OpMove}
	case WorkUpgrade:
		return []OperationKind{OpUpgrade}
	}
	return slices.Concat(WorkRestart.Kinds(), WorkUpgrade.Kinds())
}

// Rollout admits one kind of planned work in one cluster; an Operation shows the progress. The store has it only while
// the work is running, has failed, or need not wait for its window.
type Rollout struct {
	Cluster string `json:"cluster"`
	Work    Work   `json:"work"`
	Team    string `json:"team,omitempty"` // of the cluster; assigned by the store
	// Changes names what is being rolled out, such as parameters. A failure holds back the clusters that have one of
	// them in common.
	Changes []string  `json:"changes,omitempty"`
	Now     bool      `json:"now,omitempty"`     // an operator has waived the window
	Running bool      `json:"running,omitempty"` // it occupies a worker, and continues even if the window closes
	Started time.Time `json:"started,omitzero"`

	Failure  string    `json:"failure,omitempty"` // remains until the work succeeds or an operator dismisses it
	FailedAt time.Time `json:"failedAt,omitzero"` // assigned by the store
	// Dismissed is set if an operator dismissed a failure while the work was running. It then holds nothing back, even
	// if it fails again.
	Dismissed bool `json:"dismissed,omitempty"`

	Revision uint64 `json:"revision"` // 0 if the store does not have it
}

// Start returns r as running since now.
func (r Rollout) Start(now time.Time) Rollout {
	r.Running = true
	r.Started = now.UTC()
	r.Dismissed = false
	return r
}

// Maintenance holds the installation's settings for planned work, and the work in progress.
type Maintenance struct {
	DefaultWindows []string  // for clusters that have none
	IgnoreWindows  bool      // all windows are disabled
	Workers        int       // number of clusters in which work may run at once; 0 means no limit
	Rollouts       []Rollout // sorted by cluster
	// HostsOf returns the hosts that have an instance of a cluster. If it is nil, hosts have no limit.
	HostsOf func(cluster string) []Host
}

// otherTeamsHold is how long a failure holds back the clusters of other teams, who cannot dismiss it.
const otherTeamsHold = time.Hour

// Windows returns the maintenance windows that apply to c.
func (m Maintenance) Windows(c *Cluster) []string {
	switch {
	case m.IgnoreWindows:
		return nil
	case len(c.Spec.MaintenanceWindows) > 0:
		return c.Spec.MaintenanceWindows
	}
	return m.DefaultWindows
}

// Rollout returns the stored progress of work in a cluster, or a Rollout that has not begun.
func (m Maintenance) Rollout(cluster string, work Work) Rollout {
	for _, r := range m.Rollouts {
		if r.Cluster == cluster && r.Work == work {
			return r
		}
	}
	return Rollout{Cluster: cluster, Work: work}
}

// Wait returns why r may not begin in c at the time now. It returns nil if r may begin or is running.
func (m Maintenance) Wait(c *Cluster, r Rollout, now time.Time) *Wait {
	if r.Running {
		return nil
	}
	if w := m.failureWait(c, r, now); w != nil {
		return w
	}
	if w := m.WindowWait(c, now); w != nil && !r.Now {
		return w
	}
	if !m.HasWorker(c.Name) {
		return &Wait{For: WaitWorkers, Message: fmt.Sprintf("waits for its turn (workers is %d)", m.Workers)}
	}
	return nil
}

// WindowWait returns nil if c has no maintenance window or one is open at the time now.
func (m Maintenance) WindowWait(c *Cluster, now time.Time) *Wait {
	next := NextWindow(m.Windows(c), now)
	if !next.After(now) {
		return nil
	}
	return WaitForWindow(next)
}

// WaitForWindow returns the Wait for a maintenance window that opens at the given time.
func WaitForWindow(opens time.Time) *Wait {
	return &Wait{For: WaitWindow, Until: opens, Message: "waits for the maintenance window on " + formatMinute(opens)}
}

// HasWorker reports whether the limit of Workers allows work to run in a cluster.
func (m Maintenance) HasWorker(cluster string) bool {
	busy := map[string]bool{}
	for _, r := range m.Rollouts {
		if r.Running {
			busy[r.Cluster] = true
		}
	}
	return m.Workers == 0 || busy[cluster] || len(busy) < m.Workers
}

// failureWait returns a Wait if one of the changes of r has failed in another cluster. It names only clusters of c's
// team.
func (m Maintenance) failureWait(c *Cluster, r Rollout, now time.Time) *Wait {
	if r.Failure != "" { // a retry; two clusters in which a change has failed must not wait for each other
		return nil
	}

	var until time.Time
	for _, other := range m.Rollouts {
		shared := func(change string) bool { return slices.Contains(other.Changes, change) }
		if other.Failure == "" || other.Dismissed || other.Work != r.Work || !slices.ContainsFunc(r.Changes, shared) {
			continue
		}
		if other.Team == c.Team {
			return &Wait{
				For:     WaitFailure,
				Cluster: other.Cluster,
				Message: "is held because the same change failed in cluster " + other.Cluster,
			}
		}
		if end := other.FailedAt.Add(otherTeamsHold); end.After(until) {
			until = end
		}
	}

	if !until.After(now) {
		return nil
	}
	return &Wait{
		For:     WaitFailure,
		Until:   until,
		Message: "is held until " + formatMinute(until) + " because the same change failed in a cluster of another team",
	}
}

func formatMinute(t time.Time) string { return t.UTC().Format("Mon 2006-01-02 15:04 UTC") }

// Wait is the reason why planned work does not begin yet.
type Wait struct {
	For     WaitCause `json:"for"`
	Until   time.Time `json:"until,omitzero"`    // if it is known
	Cluster string    `json:"cluster,omitempty"` // in which the change failed, unless it belongs to another team
	Message string    `json:"message"`           // completes a sentence that begins with "the restart"
	// Failed is true if the last attempt of an operation has failed.
	Failed bool `json:"failed,omitempty"`
	// Reasons are those of the error of the last attempt, while an operation waits for the next.
	Reasons []ErrorReason `json:"reasons,omitempty"`
}

// WaitCause is what planned work waits for.
type WaitCause string

// Causes of a Wait.
const (
	WaitWindow  WaitCause = "window"  // the cluster's maintenance window is closed
	WaitWorkers WaitCause = "workers" // work is running in as many clusters as allowed, in all or on a host
	WaitFailure WaitCause = "failure" // the same change has failed in another cluster

	WaitOperation WaitCause = "operation" // an earlier operation of the cluster has not ended
	WaitCluster   WaitCause = "cluster"   // an instance or a host is not ready
	WaitOperator  WaitCause = "operator"  // it is unlikely to proceed until an operator acts
	WaitSchedule  WaitCause = "schedule"  // the time that an operator has chosen
)

// Outlasts reports whether w needs a person, or is known to last beyond t. w may be nil.
func (w *Wait) Outlasts(t time.Time) bool {
	switch {
	case w == nil:
		return false
	case !w.Until.IsZero():
		return w.Until.After(t)
	}
	return w.For == WaitOperator || w.For == WaitFailure
}

// Err returns the refusal of an operation on a cluster that cannot wait for its window.
func (w *Wait) Err(cluster string) *Error {
	return Errorf(CodeRefused, "cluster %s is outside its maintenance window until %s", cluster, formatMinute(w.Until)).
		At("now").WithHint("use --now to proceed anyway")
}
