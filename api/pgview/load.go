package pgview

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// A Dimension is what the load is broken down by.
type Dimension string

// Values of Dimension.
const (
	ByWait        Dimension = "wait" // "TYPE:EVENT" as in pg_stat_activity, or "CPU" for a session that does not wait
	ByQuery       Dimension = "query"
	ByUser        Dimension = "user"
	ByApplication Dimension = "application"
	ByDatabase    Dimension = "database"
)

// Dimensions lists all. Its order is part of the format of the load history.
var Dimensions = [...]Dimension{ByWait, ByQuery, ByUser, ByApplication, ByDatabase}

// Other is the name of the sum of everything that was too small to be kept or listed by itself.
const Other = "(other)"

// Load is the response to GET /v1/clusters/{name}/load. Its unit is the mean number of active sessions.
type Load struct {
	Cluster string    `json:"cluster"`
	By      Dimension `json:"by"`
	Role    string    `json:"role"` // "primary" for whichever instance was the primary, or "standby" for all others
	Range
	StepMs int64 `json:"stepMs"` // whole minutes or hours

	Before *Range `json:"before,omitempty"` // the range to compare with, if one was asked for

	Series []string    `json:"series"` // the names with the most sessions, then "(other)"
	Points []LoadPoint `json:"points"` // oldest first; steps without samples are left out
	// Rows begin with the highest load, or with the greatest change if both ranges have samples.
	Rows  []LoadRow `json:"rows"`
	Marks []Mark    `json:"marks"` // oldest first

	Problems []string `json:"problems,omitempty"` // such as hosts whose part of the history is missing
}

// Shortfalls implements model.Result.
func (l Load) Shortfalls() (all []model.Shortfall) {
	for _, problem := range l.Problems {
		all = append(all, model.Shortf(model.ShortUnknown, "%s", problem))
	}
	return all
}

// A Range is a period of the load history, widened to whole minutes or hours.
type Range struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Seconds is how much of it has samples. Means and rates refer to that, so a gap does not lower them.
	Seconds int64 `json:"seconds"`
}

// A LoadPoint is one step of a chart.
type LoadPoint struct {
	Time     time.Time `json:"time"` // at which the step begins
	Cores    int       `json:"cores"`
	Sessions []float64 `json:"sessions"` // one value for each name in series

	// Transactions is the mean number of commits and rollbacks per second and instance. Like the following values, it is
	// absent if it was not measured.
	Transactions *float64 `json:"transactions,omitempty"`
	Rollbacks    *float64 `json:"rollbacks,omitempty"` // among them
	// EndedSessions is the mean number per second that the server has ended, as after a timeout, or that were killed.
	EndedSessions *float64 `json:"endedSessions,omitempty"`

	Connections    *int64 `json:"connections,omitempty"`    // when they were closest to their limit
	MaxConnections *int64 `json:"maxConnections,omitempty"` // that limit
	DiskUsedBytes  *int64 `json:"diskUsedBytes,omitempty"`  // of the file system with data or WAL, at its fullest
	DiskSizeBytes  *int64 `json:"diskSizeBytes,omitempty"`  // of that file system
	LagBytes       *int64 `json:"lagBytes,omitempty"`       // the most WAL that a connected standby had yet to replay
}

// A LoadRow is the load of one wait event, query, user, application or database. Queries have ? in place of constants.
type LoadRow struct {
	Name string `json:"name"`
	Usage
	// Before is absent unless both ranges have samples. It is zero if the name was too small to be kept then.
	Before *Usage `json:"before,omitempty"`
}

// Usage is a mean over a range. All values but sessions exist only for queries. The rates come from pg_stat_statements.
type Usage struct {
	Sessions float64 `json:"sessions"`
	Calls    float64 `json:"calls,omitempty"`  // per second
	TimeMs   float64 `json:"timeMs,omitempty"` // execution time per second
	Rows     float64 `json:"rows,omitempty"`   // per second

	// CallMs is the time per call. It is absent without calls.
	CallMs float64 `json:"callMs,omitempty"`
	// CallSampled is true if CallMs is estimated from the samples, because they show far more time than TimeMs. That
	// leaves out planning, the commit, and most waits for the lock of a table.
	CallSampled bool `json:"callSampled,omitempty"`
	// Waits says what the sampled sessions waited for, beginning with the largest share.
	Waits []Wait `json:"waits,omitempty"`
}

// A Wait is a part of the samples of a query.
type Wait struct {
	Type    string `json:"type"` // wait_event_type as in pg_stat_activity, "CPU" for none, or "(other)"
	Percent int    `json:"percent"`
}

// Load is the greater of the two estimates of active sessions: samples miss short statements, and pg_stat_statements
// counts a statement only once it has succeeded.
func (u Usage) Load() float64 { return max(u.Sessions, u.TimeMs/1000) }

// A Mark is something that may explain a change of the load.
type Mark struct {
	Time time.Time `json:"time"`
	Kind string    `json:"kind"` // "manifest", "primary" or "backup"
	Text string    `json:"text"`
}

// FleetLoad is the response to GET /v1/load.
type FleetLoad struct {
	Clusters map[string]CurrentLoad `json:"clusters"` // one whose primary has no recent sample is absent
}

// CurrentLoad is the load of a primary in about the last minute.
type CurrentLoad struct {
	Sessions float64 `json:"sessions"` // mean number that were active
	Cores    int     `json:"cores"`    // of its host
}
