package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// Incidents is the response to GET /v1/clusters/{name}/incidents.
type Incidents struct {
	Meta
	Incidents []Incident `json:"incidents"` // oldest first
}

// Incident is the account of one interruption of a cluster's writes, or one change of its data.
// It is derived anew for each request, so it grows
// as facts arrive, and loses detail as its events leave the log.
type Incident struct {
	Kind    IncidentKind `json:"kind"`
	Title   string       `json:"title"` // such as "failover from shop-0 to shop-1"
	Began   time.Time    `json:"began"`
	Ongoing bool         `json:"ongoing,omitempty"`
	// BeganUnknown is true if nothing tells when the incident began. Began is then the time of the request.
	BeganUnknown bool `json:"beganUnknown,omitempty"`
	// RequestedBy names the caller who has asked for it, as long as the audit log has that.
	RequestedBy string `json:"requestedBy,omitempty"`

	Cause string            `json:"cause"`          // what failed, or why a switchover was made
	Code  model.ProblemCode `json:"code,omitempty"` // the problem that the status showed, if that is known

	Wait   string `json:"wait"`             // how long clients could not commit, in words
	WaitMs int64  `json:"waitMs,omitempty"` // absent unless it has been measured to the end
	// Estimated is true if no server could watch the incident. It may then have begun later, and been shorter.
	Estimated bool `json:"estimated,omitempty"`

	Loss       DataLoss `json:"loss"`
	LossReason string   `json:"lossReason"`

	Actions []string      `json:"actions,omitempty"` // what pgctl did, in order
	Tasks   []string      `json:"tasks,omitempty"`   // what is left for an operator
	Events  []model.Event `json:"events,omitempty"`  // oldest first
}

// IncidentKind classifies an Incident.
type IncidentKind string

// Values of IncidentKind.
const (
	IncidentFailover   IncidentKind = "failover"   // another instance has replaced a failed primary
	IncidentSwitchover IncidentKind = "switchover" // a running primary was asked to hand over
	IncidentOutage     IncidentKind = "outage"     // no other instance has become the primary
	IncidentRecovery   IncidentKind = "recovery"   // a return from backups, or one that has emptied unlogged tables
	IncidentOperation  IncidentKind = "operation"  // a restore, upgrade or other operation has stopped or changed it
)

// DataLoss tells whether an Incident has cost acknowledged commits.
type DataLoss string

// Values of DataLoss.
const (
	DataLossNone     DataLoss = "none"     // unless a session had lowered synchronous_commit
	DataLossPossible DataLoss = "possible" // there is a specific reason to suspect it
	DataLossUnknown  DataLoss = "unknown"
)
