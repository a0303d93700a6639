package model

import "time"

// ScheduledTask is an order that waits for its time. Whoever decides then submits it, nothing more: it can be
// refused as one that is given by hand.
type ScheduledTask struct {
	Task    Task        `json:"task"`
	To      Incarnation `json:"to,omitempty"` // of a switchover; none: whoever is best
	Rolling bool        `json:"rolling,omitempty"`
	Pending bool        `json:"pending,omitempty"`
	At      time.Time   `json:"at"`
}

// Task is what can be scheduled.
type Task string

// The tasks.
const (
	TaskSwitchover Task = "switchover"
	TaskRestart    Task = "restart"
)

// RestartMode says how a restart that was ordered is to be carried out.
type RestartMode string

// The kinds of a restart.
const (
	RestartInPlace RestartMode = "in place" // where it is, also if it leads
	RestartRolling RestartMode = "rolling"  // if it leads, it hands over first
)
