package kits

import (
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var (
	codeSnapshotsFailing = problems.Declare("snapshots-failing",
		"Snapshots of the installation cannot be saved.")
	codeSnapshotOverdue = problems.Declare("snapshot-overdue",
		"The daily snapshot of the installation is missing.")
	// CodeKitUnusable is the one problem of the installation that is not about its snapshots.
	CodeKitUnusable = problems.Declare("kit-unusable",
		"The recovery kit may not open the snapshots.")
)

// Reports reports whether this package has declared a problem.
func Reports(code model.ProblemCode) bool { return problems.Runbook(code) != "" }

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "kits",
		Problems: problems,
	}
}

// installationView is the input of installationHealth.
type installationView struct {
	Repository  model.Repository // the setting snapshot_repository
	Snapshots   model.SnapshotState
	Kit         model.KitState
	HasClusters bool
	Now         time.Time
}

// overdueSnapshot exceeds the day after which the Raft leader saves a snapshot even if nothing has changed.
const overdueSnapshot = 26 * time.Hour

// installationHealth judges the snapshots and the recovery kit.
func installationHealth(v installationView) api.InstallationStatus {
	out := api.InstallationStatus{Health: api.LevelHealthy, KitWritten: v.Kit.Written, Problems: []api.Problem{}}
	degrade := func(code model.ProblemCode, message, reason, hint string) {
		out.Health = api.LevelDegraded
		out.Problems = append(out.Problems, api.Problem{
			Code:    code,
			Level:   api.LevelDegraded,
			Message: message,
			Reason:  reason,
			Hint:    hint,
			Concern: api.ConcernOther,
			Runbook: problems.Runbook(code),
		})
	}

	url := v.Repository.URL
	state := v.Snapshots
	if url == "" || !state.Repository.SameLocation(v.Repository) {
		state = model.SnapshotState{}
	}
	age := max(v.Now.Sub(state.Saved), 0).Truncate(time.Second)

	out.LastSnapshot = state.Saved
	switch {
	case url == "":
		out.Snapshots = "none: snapshot_repository is not set"
	case !state.Saved.IsZero():
		out.Snapshots = "the newest in " + url + " was saved " + age.String() + " ago"
	case v.HasClusters:
		out.Snapshots = "none yet in " + url
	default:
		out.Snapshots = "none yet: they begin with the first cluster"
	}

	switch {
	case state.Error != "":
		degrade(codeSnapshotsFailing, "snapshots of the installation are failing", state.Error,
			health.RepositoryHint(state.Reasons, v.Repository, model.Installation, "on all servers", "the daemon's user"))
	case v.HasClusters && !state.Saved.IsZero() && age > overdueSnapshot:
		degrade(codeSnapshotOverdue, "the snapshot of the installation is overdue", "one is due every day",
			"check that there is a Raft leader with pgctl system raft list")
	}

	const write = "run pgctl system kit FILE, and keep that file outside the installation"
	switch lacks := "it lacks " + strings.Join(v.Kit.Lacks, ", "); {
	case v.Kit.Unusable:
		degrade(CodeKitUnusable, "the recovery kit is out of date, and may not open the snapshots", lacks, write)
	case len(v.Kit.Lacks) > 0:
		out.Notes = append(out.Notes, "the recovery kit is out of date: "+lacks+"; "+write)
	case v.Kit.Written.IsZero() && url != "" && v.HasClusters:
		out.Notes = append(out.Notes, "no recovery kit has been written; "+write)
	}
	return out
}
