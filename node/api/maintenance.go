package api

import "time"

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
)

// MaintenanceRequest is the body of POST /v1/clusters/{name}/orders.
type MaintenanceRequest struct {
	Action   MaintenanceAction `json:"action"`
	Instance string            `json:"instance,omitempty"` // instance to restart, reinitialize or promote
	Rolling  bool              `json:"rolling,omitempty"`  // switch over before restarting the primary
	Pending  bool              `json:"pending,omitempty"`  // restart only instances with pending_restart parameters
	At       *time.Time        `json:"at,omitempty"`       // schedules a restart or switchover
}
