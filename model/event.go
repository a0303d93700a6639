package model

import "time"

// Severity is the importance of an event.
type Severity string

// Severities, from lowest to highest.
const (
	SeverityInfo    Severity = "info"
	SeverityWarning Severity = "warning"
	SeverityError   Severity = "error"
)

// Event is an entry of the bounded event log. At is wall-clock time and is for display only.
type Event struct {
	Index    uint64    `json:"index"` // store index of the write; unique together with Seq
	Seq      int       `json:"seq"`   // order within one index
	At       time.Time `json:"at"`
	Severity Severity  `json:"severity"`
	Cluster  string    `json:"cluster,omitempty"`
	// The store sets these from Cluster. An event without a cluster has an Owner if it is only that team's concern.
	ClusterID ClusterID `json:"clusterID,omitempty"`
	Owner     Owner     `json:"team,omitempty"`

	Instance string `json:"instance,omitempty"`
	Host     string `json:"host,omitempty"`
	Epoch    Epoch  `json:"epoch,omitempty"`
	Kind     string `json:"kind"` // stable identifier for filters, such as "primary.failed"
	Message  string `json:"message"`

	Code ProblemCode `json:"code,omitempty"` // of the problem that has begun or ended

	// OutageMs is how long new clients could not log in and commit. Only an EventOutageEnded has it.
	OutageMs int64 `json:"outageMs,omitempty"`
}

// ProblemCode identifies a kind of health problem, such as "primary-disk-full". Unlike messages, codes do not change
// between releases. docs/reference/problems.md lists them.
type ProblemCode string

// EventOutageBegan is the Kind of the event that is recorded once new clients have been unable to commit for 5 s.
const EventOutageBegan = "outage.began"

// EventOutageEnded is the Kind of the event that is recorded when new clients can commit again.
const EventOutageEnded = "outage.ended"

// EventSpecChanged is the Kind of an event whose Message lists the fields that a manifest has changed.
const EventSpecChanged = "spec.changed"

// EventUnplaced is the Kind of an event whose Message says why an instance of the cluster fits on no host.
const EventUnplaced = "instance.unplaced"

// EventRemoving is the Kind of the event with which an instance begins to leave its cluster for good.
const EventRemoving = "instance.removing"
