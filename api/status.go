package api

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Level is the health of a cluster.
type Level string

// Values of Level.
const (
	LevelHealthy  Level = "healthy"
	LevelDegraded Level = "degraded" // writable, but with reduced redundancy or not matching its spec
	LevelCreating Level = "creating" // new and not writable yet, with no sign of a failure
	LevelDown     Level = "down"     // a new client cannot log in and commit
	LevelStopped  Level = "stopped"  // deleted or scaled to zero

	// LevelWarning is only for problems, and leaves the health as it is: the trouble is the application's own, or has
	// not affected anything yet.
	LevelWarning Level = "warning"
)

// Levels lists all that a cluster can have, worst first.
var Levels = []Level{LevelDown, LevelCreating, LevelDegraded, LevelHealthy, LevelStopped}

// Statuses is the response to GET /v1/status.
type Statuses struct {
	Meta
	Clusters []ClusterStatus `json:"clusters" output:"items"` // worst first, then by name

	Installation *InstallationStatus `json:"installation,omitempty"` // absent for a caller that is restricted to a team
	Raft         []Problem           `json:"raft,omitempty"`         // see StatusResponse; Installation has them too
}

// StatusResponse is the response to GET /v1/clusters/{name}/status.
type StatusResponse struct {
	Meta
	ClusterStatus
	// Raft lists the problems of the Raft group. With one, no cluster is ready for every failure.
	Raft []Problem `json:"raft,omitempty"`
}

// ClusterStatus is the health of a cluster.
type ClusterStatus struct {
	Name         string      `json:"name"`
	Health       Level       `json:"health"`
	Summary      string      `json:"summary"` // one sentence
	Primary      string      `json:"primary,omitempty"`
	Epoch        model.Epoch `json:"epoch,omitempty"`
	Phase        model.Phase `json:"phase,omitempty"`
	Problems     []Problem   `json:"problems"`               // worst first
	Backups      string      `json:"backups,omitempty"`      // summary of the windows, backups and drills
	Volumes      string      `json:"volumes,omitempty"`      // use of the fullest enforced volume of each kind
	NoHeartbeats bool        `json:"noHeartbeats,omitempty"` // based on the replicated state only
	Deleted      bool        `json:"deleted,omitempty"`
	Notes        []string    `json:"notes,omitempty"` // facts that deserve attention but do not affect Health

	// Waiting is what the failover controller waits for, in its own words. It is set only while something is wrong.
	Waiting string `json:"waiting,omitempty"`
	// Partial says why this is not the view of the Raft leader. Such a status advises nothing that risks data.
	Partial string `json:"partial,omitempty"`

	// Activity lists the passing effects of planned work, such as a switchover. They do not affect Health, and move to
	// Problems if the work takes too long.
	Activity []Problem `json:"activity,omitempty"`

	// Windows are the periods of the current series of backups to which the cluster can be restored, oldest first. The
	// end of the last one is the latest restorable time.
	Windows []model.RecoveryWindow `json:"recoveryWindows,omitempty"`
	// SecondWindows are the same for its second repository.
	SecondWindows []model.RecoveryWindow `json:"secondRecoveryWindows,omitempty"`
	// RestoreTime predicts a restore of the latest data. It is omitted while no backup leads there.
	RestoreTime model.RestoreTime `json:"restoreTime,omitzero"`
	// SecondRestoreTime is the same for its second repository.
	SecondRestoreTime model.RestoreTime `json:"secondRestoreTime,omitzero"`

	NextRuns []NextRun `json:"nextRuns,omitempty"` // of the backups, restore drills and scrubs that have a schedule

	Disks []InstanceDisk `json:"disks,omitempty"` // fullest first
	Slots []SlotStatus   `json:"slots,omitempty"` // the logical ones, by name

	PubSub []model.PubSubReport `json:"pubSub,omitempty"` // the declared publications and subscriptions

	Collations []CollationStatus `json:"collations,omitempty"` // the instances with other collation versions

	Maintenance *MaintenanceStatus `json:"maintenance,omitempty"` // nil without a window and without planned work
	Operations  []model.Operation  `json:"operations,omitempty"`  // that have not ended, oldest first

	UpgradeCanceled bool `json:"upgradeCanceled,omitempty"` // the data keeps a lower version than the manifest declares
	AwaitsCutover   bool `json:"awaitsCutover,omitempty"`   // an online upgrade lacks only its cutover
}

// Settled reports whether the cluster has no Activity, and is healthy apart from warnings.
func (c ClusterStatus) Settled() bool {
	return c.WithoutWarnings().Health == LevelHealthy && len(c.Activity) == 0
}

// WithoutWarnings returns c with the Problems and the Health that decide whether planned work may go on.
func (c ClusterStatus) WithoutWarnings() ClusterStatus {
	hadProblems := len(c.Problems) > 0
	c.Problems = slices.DeleteFunc(slices.Clone(c.Problems), Problem.IsWarning)
	if hadProblems && len(c.Problems) == 0 {
		c.Health = LevelHealthy
	}
	return c
}

// Problem is something that is wrong with a cluster, a host or the installation.
type Problem struct {
	Code model.ProblemCode `json:"code"`
	// Severity is that of its events and alerts. Metrics and Alertmanager call an error critical.
	Severity model.Severity `json:"severity"`
	// Subject tells the problems of the installation apart that have one code and no Host, such as those of two tokens.
	Subject string `json:"subject,omitempty"`

	Level      Level         `json:"level"` // resulting health, or LevelWarning
	Message    string        `json:"message"`
	Reason     string        `json:"reason,omitempty"`
	Instance   string        `json:"instance,omitempty"` // affected instance
	Host       string        `json:"host,omitempty"`
	WaitingFor []InstanceRef `json:"waitingFor,omitempty"` // instances whose return or progress would resolve it
	Hint       string        `json:"hint,omitempty"`       // suggested action
	Runbook    string        `json:"runbook,omitempty"`    // the command that prints what to do
	Concern    Concern       `json:"concern,omitempty"`

	// Command is a line for a POSIX shell that carries out Hint. It has no placeholders, asks no questions, and works
	// wherever pgctl does for an admin.
	Command string `json:"command,omitempty"`
	// RootCause is true for a fault, such as a stalled disk, of which other problems may be mere symptoms.
	RootCause bool `json:"rootCause,omitempty"`

	Drift         bool `json:"drift,omitempty"`         // an instance's settings differ from the spec
	NeedsOperator bool `json:"needsOperator,omitempty"` // waiting does not resolve it
	RisksData     bool `json:"risksData,omitempty"`     // following Hint can lose commits
	Deferred      bool `json:"deferred,omitempty"`      // nothing has failed; work awaits a person or its time
	SilentHost    bool `json:"silentHost,omitempty"`    // Instance is not the primary, and Host has stopped reporting it
}

// Concerns reports whether the problem lies on a host, or waits for an instance there.
func (p Problem) Concerns(host string) bool {
	return p.Host == host || slices.ContainsFunc(p.WaitingFor, func(i InstanceRef) bool { return i.Host == host })
}

// IsWarning reports whether nothing has failed yet. Such a problem holds up no work, since that may be the remedy.
func (p Problem) IsWarning() bool { return p.Concern == ConcernHeadroom || p.Level == LevelWarning }

// Concern tells whether a Problem keeps a manifest from being in effect.
type Concern string

// Values of Concern.
const (
	ConcernSpec       Concern = ""           // it does
	ConcernRedundancy Concern = "redundancy" // it does as far as standbys and durability go
	ConcernOther      Concern = "other"      // it does not, like a failed backup
	ConcernHeadroom   Concern = "headroom"   // it does not, and only warns that something will run out
)

// Outstanding returns what keeps the cluster's manifest from being in effect in PostgreSQL, or "". It fails if waiting
// is of no use: with model.ErrPending if the work awaits a person or a time, and as FromJob if it has failed.
//
// If reloadOnly is set, the change in question needs only SQL or a reload on the instances that are running.
func (c ClusterStatus) Outstanding(reloadOnly bool) (string, error) {
	if c.Deleted {
		return "", model.Errorf(model.CodeConflict, "cluster %s is deleted", c.Name)
	}

	problems := slices.DeleteFunc(slices.Concat(c.Problems, c.Activity), func(p Problem) bool {
		return p.Concern == ConcernOther || p.IsWarning() || (p.Concern == ConcernRedundancy && reloadOnly)
	})
	if at := slices.IndexFunc(problems, func(p Problem) bool { return !p.NeedsOperator && !p.Deferred }); at >= 0 {
		return strings.TrimSuffix(problems[at].Message+": "+problems[at].Reason, ": "), nil
	}

	switch m := c.Maintenance; {
	case c.NoHeartbeats:
		return "this daemon has no heartbeat data; if that persists, connect to one listed by pgctl system raft list", nil
	case len(problems) > 0:
		failed := slices.IndexFunc(problems, func(p Problem) bool { return !p.Deferred })
		return "", problems[max(failed, 0)].asError(c.Name)
	case reloadOnly:
		return "", nil
	case m == nil || !m.ForSpec || m.Wait == nil:
	case m.WaitsFor(model.WaitFailure):
		return "", model.Pendingf("%s: %s", c.Name, m.Summary).WithHint("%s", m.Hint(c.Name))
	case m.WaitsFor(model.WaitWindow):
		return "", model.Pendingf("%s: the manifest is not fully in effect: pending work %s",
			c.Name, m.Wait.Message).WithHint("%s", m.Hint(c.Name))
	default:
		return "pending work " + m.Wait.Message, nil
	}

	if c.UpgradeCanceled {
		return "", model.Pendingf("%s: the upgrade to the declared version was canceled", c.Name).
			WithHint("run pgctl upgrade retry %s, or set the version back", c.Name)
	}
	for _, op := range c.Operations {
		forSpec := op.Kind == model.OpClone || op.Kind == model.OpUpgrade || op.Kind == model.OpCopy
		switch {
		case !forSpec || c.Health == LevelStopped:
		case op.Wait != nil && op.Wait.For == model.WaitOperator:
			return "", op.Unfinished()
		default:
			return op.String() + ": " + op.Describe(), nil
		}
	}
	if c.AwaitsCutover {
		return "", model.Pendingf("%s: the online upgrade waits for its cutover", c.Name).
			WithHint("run pgctl upgrade cutover %s", c.Name)
	}
	return "", nil
}

// asError returns the error of a command that does not wait for p to end.
func (p Problem) asError(cluster string) error {
	e := model.Errorf(model.CodeRefused, "%s: %s: %s", cluster, p.Message, p.Reason).WithHint("%s", p.Hint)
	if p.Deferred {
		return e.WithReasons(model.ErrPending)
	}
	e.FromJob = true
	return e
}

// Outcome describes a cluster whose manifest is in effect.
func (c ClusterStatus) Outcome() string {
	if len(c.Problems) == 0 || c.Problems[0].Level == LevelWarning {
		return c.Summary
	}
	return "the change is in effect; apart from that, " + c.Summary
}

// Of returns the status of the named cluster. One that is not listed counts as deleted.
func (s Statuses) Of(name string) ClusterStatus {
	for _, c := range s.Clusters {
		if c.Name == name {
			return c
		}
	}
	return ClusterStatus{Name: name, Deleted: true}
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
	return slices.Index([]Level{LevelHealthy, LevelDegraded, LevelCreating, LevelDown}, l)
}

// Worse reports whether l is more severe than other. The order is stopped, healthy, degraded, creating,
// down.
func (l Level) Worse(other Level) bool { return l.severity() > other.severity() }

// Runbook returns the command that prints the runbook of a problem.
func Runbook(code model.ProblemCode) string { return "pgctl explain " + string(code) }

// RunbookQuorum is the command that prints the runbook for a Raft group without a majority.
const RunbookQuorum = "pgctl explain quorum-lost"
