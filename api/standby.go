package api

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// The keys of the secret with the credentials for spec.standby.standby_host. The last two are optional.
const (
	SourceUsernameKey = "username"
	SourcePasswordKey = "password"
	SourceSSLModeKey  = "sslmode" // as in libpq, except allow; the default is prefer
	SourceCAKey       = "ca.crt"  // PEM; required by verify-ca and verify-full
)

// ImportRequest is the body of POST /v1/import-plan, which checks a source and changes nothing.
type ImportRequest struct {
	Name       string        `json:"name"`
	Team       string        `json:"team,omitempty"`
	Instances  int           `json:"instances"`
	VolumeSize string        `json:"volumeSize,omitempty"` // default: twice the size of the source
	Standby    model.Standby `json:"standby"`              // hosts and ports
	// Credentials has the keys of the secret, such as SourcePasswordKey.
	Credentials map[string]string `json:"credentials"`
	// AllowCollationChange turns a difference between the C libraries of source and hosts into a warning.
	AllowCollationChange bool `json:"allowCollationChange,omitempty"`

	// Logical selects logical replication, which needs no superuser. The other fields apply only to that.
	Logical        bool     `json:"logical,omitempty"`
	Version        int      `json:"version,omitempty"`   // major version of the cluster; default: the newest installed
	Databases      []string `json:"databases,omitempty"` // default: all
	SkipExtensions []string `json:"skipExtensions,omitempty"`
}

// ImportPlan is the response to an ImportRequest. To carry it out, store the credentials as Secret and apply Manifest.
type ImportPlan struct {
	Meta
	Source   string   `json:"source"` // address of its primary
	Version  string   `json:"version"`
	Bytes    int64    `json:"bytes"`
	Creates  []string `json:"creates,omitempty"` // what the cluster will create on the source
	Warnings []string `json:"warnings,omitempty"`
	Secret   string   `json:"secret"`   // the name under which to store the credentials
	Manifest string   `json:"manifest"` // YAML
}

// CutoverRequest is the body of POST /v1/clusters/{name}/cutover.
type CutoverRequest struct {
	// Checkpoint is the "Latest checkpoint location" that pg_controldata prints for the stopped source. It is needed
	// only if pgctl could not watch the source since its shutdown.
	Checkpoint model.LSN `json:"checkpoint,omitempty"`
}

// CutoverStatus tells whether a cutover would be accepted or, in response to a CutoverRequest, that it was.
type CutoverStatus struct {
	Meta
	Ready   bool   `json:"ready"`
	Message string `json:"message"` // what was proven, or what is missing
	// Pending is true if the obstacle ends by itself once the source has been shut down.
	Pending bool   `json:"pending,omitempty"`
	Hint    string `json:"hint,omitempty"`

	Operation model.OperationID `json:"operation,omitempty"` // of a cutover that was accepted
}

// checkFollowing checks a standby cluster, which is down only if it serves no reads.
func (h *healthChecker) checkFollowing() {
	defer h.refer(runbookMigration, len(h.problems))
	if h.NoHeartbeats {
		return
	}

	source := h.Cluster.Spec.Standby
	if !source.Enabled() {
		h.add(Problem{
			Level:      LevelDown,
			Message:    "the standby cluster is being promoted",
			WaitingFor: h.refs(h.Leadership.Primary),
			Reason:     "the standby leader must first stop following the source, with all WAL that it is known to have sent",
		})
		return
	}

	servesReads := func(i *model.Instance) bool {
		live := h.live[i.Incarnation].Current()
		return live.Open && live.State == StateRunning
	}
	level := LevelDown
	if slices.ContainsFunc(h.Instances, servesReads) {
		level = LevelDegraded
	}

	if h.followsEndedSeries() {
		h.add(Problem{
			Level:   level,
			Message: "the cluster no longer receives the changes of " + source.Cluster,
			Reason:  source.Cluster + " has been upgraded, restored or created again, or has changed its repository",
			Hint:    "delete this cluster and create it again; a promotion would lack all later commits",
		})
	}

	for _, isLeader := range []bool{true, false} { // the leader's problem explains those of the others
		for _, i := range h.Instances {
			if (i.Incarnation == h.Leadership.Primary) != isLeader || i.Desired != model.DesiredRunning {
				continue
			}
			if p := h.followingProblem(i, isLeader); p.Message != "" {
				p.Level = level
				p.Instance = i.Name
				p.Host = i.Host
				p.WaitingFor = h.refs(i.Incarnation)
				h.add(p)
			}
		}
	}
}

// followsEndedSeries reports whether the source of a standby cluster is known to write to another series by now.
func (h *healthChecker) followsEndedSeries() bool {
	current := h.Followed
	origin := h.Cluster.Origin
	if current == nil || origin == nil || origin.External {
		return false
	}

	url := current.Repository.URL
	return current.UID != origin.Clone.UID || url != origin.Repository.URL && url != origin.Fallback.URL
}

// followingProblem returns the problem of one instance of a standby cluster, or the zero value.
func (h *healthChecker) followingProblem(i *model.Instance, isLeader bool) Problem {
	live := h.live[i.Incarnation]
	source := h.Cluster.Spec.Standby
	upstream := source.String()
	hint := "see pgctl logs " + h.Cluster.Name
	if !isLeader && source.Streams() {
		upstream = "the standby leader"
	}

	text, failed := h.failure(i)
	switch {
	case h.unreachable(i.Incarnation):
		return Problem{Message: i.Name + " is unavailable", Reason: text, Hint: "start host " + i.Host + " or its daemon"}
	case live.LastError != "" && live.State != StateCreating:
		return Problem{Message: i.Name + " cannot follow " + upstream + ": " + live.LastError, Hint: "pgctl keeps retrying"}
	case live.State == StateCreating:
		return Problem{Message: i.Name + " is copying " + upstream + ": " + live.Activity}
	case live.Problem != "":
		return Problem{Message: i.Name + " is not following " + upstream, Reason: live.Problem, Hint: hint}
	case failed || live.State == StateStarting || !live.Open:
		return Problem{Message: i.Name + " is not ready yet", Reason: live.Activity}
	case live.DiskFull:
		return Problem{Message: "the disk of " + i.Name + " is full", Hint: "free disk space on host " + i.Host}
	case source.Streams() && !live.Streaming:
		return Problem{Message: i.Name + " is not streaming from " + upstream, Hint: hint}
	}
	return Problem{}
}

func (h *healthChecker) followingSummary() string {
	leader := h.live[h.Leadership.Primary]
	lag := cmp.Or(leader.Activity, "lag unknown")
	if leader.LagBytes != nil {
		lag = "lag " + model.FormatBytes(*leader.LagBytes)
	}
	return fmt.Sprintf("read-only standby cluster; %s follows %s; %s",
		h.name(h.Leadership.Primary), h.Cluster.Spec.Standby, lag)
}
