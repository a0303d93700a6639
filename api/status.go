package api

import "github.com/pgctl/pgctl/model"

// Level is the health of a cluster.
type Level string

// Values of Level.
const (
	LevelHealthy  Level = "healthy"
	LevelDegraded Level = "degraded" // writable, but with reduced redundancy or not matching its spec
	LevelDown     Level = "down"     // not writable
	LevelStopped  Level = "stopped"  // deleted or scaled to zero
)

// Statuses is the response to GET /v1/status.
type Statuses struct {
	Meta
	Clusters []ClusterStatus `json:"clusters"` // worst first, then by name
}

// Status is the response to GET /v1/clusters/{name}/status.
type Status struct {
	Meta
	ClusterStatus
}

// ClusterStatus is the health of a cluster, as computed by [Health].
type ClusterStatus struct {
	Name         string      `json:"name"`
	Health       Level       `json:"health"`
	Summary      string      `json:"summary"` // one sentence
	Primary      string      `json:"primary,omitempty"`
	Epoch        model.Epoch `json:"epoch,omitempty"`
	Phase        model.Phase `json:"phase,omitempty"`
	Problems     []Problem   `json:"problems"`               // worst first
	Backups      string      `json:"backups,omitempty"`      // see DescribeBackups
	Volumes      string      `json:"volumes,omitempty"`      // use of the fullest enforced volume of each kind
	NoHeartbeats bool        `json:"noHeartbeats,omitempty"` // based on the replicated state only
	Notes        []string    `json:"notes,omitempty"`        // facts that deserve attention but do not affect Health

	Maintenance *MaintenanceStatus `json:"maintenance,omitempty"` // nil without a window and without planned work
}

// Problem is one reason why a cluster is not healthy.
type Problem struct {
	Level      Level         `json:"level"` // resulting health of the cluster
	Message    string        `json:"message"`
	Reason     string        `json:"reason,omitempty"`
	Instance   string        `json:"instance,omitempty"` // affected instance
	Host       string        `json:"host,omitempty"`
	WaitingFor []InstanceRef `json:"waitingFor,omitempty"` // instances whose return or progress would resolve it
	Hint       string        `json:"hint,omitempty"`       // suggested action

	Drift         bool `json:"drift,omitempty"`         // an instance's settings differ from the spec
	NeedsOperator bool `json:"needsOperator,omitempty"` // waiting does not resolve it
	SilentHost    bool `json:"silentHost,omitempty"`    // Instance is not the primary, and Host has stopped reporting it
}

// InstanceRef names an instance and its host.
type InstanceRef struct {
	Instance string `json:"instance"`
	Host     string `json:"host"`
}

// String returns text such as "shop-1 on host db1".
func (p InstanceRef) String() string { return p.Instance + " on host " + p.Host }

// severity orders levels; higher is worse.
func (l Level) severity() int {
	switch l {
	case LevelDown:
		return 3
	case LevelDegraded:
		return 2
	case LevelHealthy:
		return 1
	}
	return 0
}

// Worse reports whether l is more severe than other. The order is stopped, healthy, degraded, down.
func (l Level) Worse(other Level) bool { return l.severity() > other.severity() }
