package api

import "time"

// MaintenanceAction is the operation of a MaintenanceRequest.
type OrderKind string

// Values of MaintenanceAction.
const (
	OrderPause      OrderKind = "pause"      // disable automatic failover
	OrderResume     OrderKind = "resume"     // enable automatic failover
	OrderReload     OrderKind = "reload"     // reload the configuration of all instances
	OrderRestart    OrderKind = "restart"    // restart instances one at a time, standbys first
	OrderReinit     OrderKind = "reinit"     // reinitialize a standby from a base backup
	OrderSwitchover OrderKind = "switchover" // schedule a switchover
	OrderCancel     OrderKind = "cancel"     // cancel the scheduled task or pending restarts
)

// MaintenanceRequest is the body of POST /v1/clusters/{name}/orders.
type Order struct {
	Do       OrderKind  `json:"action"`
	Instance string     `json:"instance,omitempty"` // instance to restart, reinitialize or promote
	Rolling  bool       `json:"rolling,omitempty"`  // switch over before restarting the primary
	Pending  bool       `json:"pending,omitempty"`  // restart only instances with pending_restart parameters
	At       *time.Time `json:"at,omitempty"`       // schedules a restart or switchover
}
