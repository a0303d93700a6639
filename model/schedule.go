package model

import "time"

// ScheduledTask is a switchover or restart that the Raft leader requests at the time At. It is validated
// then, and can be refused like a request from an operator.
type ScheduledTask struct {
	Task    Task        `json:"task"`
	To      Incarnation `json:"to,omitempty"` // switchover target; empty selects the best candidate
	Rolling bool        `json:"rolling,omitempty"`
	Pending bool        `json:"pending,omitempty"`
	At      time.Time   `json:"at"`
}

// Task is the kind of a ScheduledTask.
type Task string

// Tasks that can be scheduled.
const (
	TaskSwitchover Task = "switchover"
	TaskRestart    Task = "restart"
)

// RestartMode determines how a primary is restarted.
type RestartMode string

// Restart modes.
const (
	RestartInPlace RestartMode = "in place" // restart without a switchover
	RestartRolling RestartMode = "rolling"  // switch over first
	RestartUpgrade RestartMode = "upgrade"  // like RestartRolling, as part of a minor upgrade of many clusters
)
