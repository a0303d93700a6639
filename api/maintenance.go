package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// MaintenanceAction is the operation of a MaintenanceRequest.
type MaintenanceAction string

// Values of MaintenanceAction.
const (
	MaintenancePause      MaintenanceAction = "pause"      // disable automatic failover
	MaintenanceResume     MaintenanceAction = "resume"     // enable automatic failover
	MaintenanceReload     MaintenanceAction = "reload"     // reload the configuration of all instances
	MaintenanceRestart    MaintenanceAction = "restart"    // restart instances one at a time, standbys first
	MaintenanceReinit     MaintenanceAction = "reinit"     // reinitialize a standby from a base backup
	MaintenanceSwitchover MaintenanceAction = "switchover" // schedule a switchover
	MaintenanceCancel     MaintenanceAction = "cancel"     // cancel the scheduled task or pending restarts
	MaintenanceStart      MaintenanceAction = "start"      // let pending work begin outside the maintenance window
	MaintenanceContinue   MaintenanceAction = "continue"   // dismiss a failed rollout, which holds back other clusters
)

// MaintenanceRequest is the body of POST /v1/clusters/{name}/maintenance.
type MaintenanceRequest struct {
	Action   MaintenanceAction `json:"action"`
	Instance string            `json:"instance,omitempty"` // instance to restart, reinitialize or promote
	Rolling  bool              `json:"rolling,omitempty"`  // switch over before restarting the primary
	Pending  bool              `json:"pending,omitempty"`  // restart only instances with pending_restart parameters
	At       *time.Time        `json:"at,omitempty"`       // schedules a restart or switchover
	Now      bool              `json:"now,omitempty"`      // restart without waiting for the maintenance window
	// Upgrade marks a rolling restart as part of a minor upgrade of many clusters, which take turns and stop at the
	// first failure.
	Upgrade bool `json:"upgrade,omitempty"`
	// Work limits MaintenanceStart to one kind of work. If it is empty, all pending work may begin.
	Work model.Work `json:"work,omitempty"`
}

// MaintenanceStatus describes a cluster's maintenance windows and planned work.
type MaintenanceStatus struct {
	Summary    string    `json:"summary"`             // one line
	Windows    []string  `json:"windows,omitempty"`   // see model.ParseWindow
	Default    bool      `json:"default,omitempty"`   // Windows are those of the installation
	Open       bool      `json:"open"`                // a window is open, or there is none
	NextWindow time.Time `json:"nextWindow,omitzero"` // set unless Open

	Pending []string    `json:"pending,omitempty"` // such as "restart for changed parameters: shared_buffers"
	ForSpec bool        `json:"forSpec,omitempty"` // the manifest is not fully in effect without some of Pending
	Running bool        `json:"running,omitempty"` // the work has begun
	Wait    *model.Wait `json:"wait,omitempty"`    // why it has not
	Failure string      `json:"failure,omitempty"` // holds back the same change in other clusters
}

// WindowWait returns the Wait of planned work that began now, which is nil if a window is open. s may be nil.
func (s *MaintenanceStatus) WindowWait() *model.Wait {
	if s == nil || s.Open {
		return nil
	}
	return model.WaitForWindow(s.NextWindow)
}

// WaitsFor reports whether pending work waits for cause. s may be nil.
func (s *MaintenanceStatus) WaitsFor(cause model.WaitCause) bool {
	return s != nil && s.Wait != nil && s.Wait.For == cause
}

// Hint returns what an operator can do about the wait or failure in the named cluster, or "".
func (s *MaintenanceStatus) Hint(cluster string) string {
	switch {
	case s.Failure != "":
		return "repair this cluster, or let the others go on with pgctl operation continue " + cluster
	case s.WaitsFor(model.WaitWindow):
		return "to begin now, run pgctl operation start " + cluster
	case s.WaitsFor(model.WaitFailure) && s.Wait.Cluster != "":
		return "repair " + s.Wait.Cluster + ", or go on with pgctl operation continue " + s.Wait.Cluster
	case s.WaitsFor(model.WaitFailure):
		return "an admin can go on earlier; see pgctl operation list --planned"
	}
	return ""
}
