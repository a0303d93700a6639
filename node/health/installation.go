package health

import (
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// InstallationView is the input of [Installation].
type InstallationView struct {
	Repository  model.Repository // the setting snapshot_repository
	Snapshots   model.SnapshotState
	Kit         model.KitState
	HasClusters bool
	Now         time.Time
}

// overdueSnapshot exceeds the day after which the Raft leader saves a snapshot even if nothing has changed.
const overdueSnapshot = 26 * time.Hour

// Installation judges the snapshots and the recovery kit.
func Installation(v InstallationView) api.InstallationStatus {
	out := api.InstallationStatus{Health: api.LevelHealthy, KitWritten: v.Kit.Written, Problems: []api.Problem{}}
	degrade := func(message, reason, hint string) {
		out.Health = api.LevelDegraded
		out.Problems = append(out.Problems, api.Problem{
			Level:   api.LevelDegraded,
			Message: message,
			Reason:  reason,
			Hint:    hint,
			Concern: api.ConcernOther,
			Runbook: runbookSnapshots,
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
		degrade("snapshots of the installation are failing", state.Error,
			repositoryHint(state.Error, v.Repository, model.Installation, "on all servers", "the daemon's user"))
	case v.HasClusters && !state.Saved.IsZero() && age > overdueSnapshot:
		degrade("the snapshot of the installation is overdue", "one is due every day",
			"check that there is a Raft leader with pgctl servers")
	}

	const write = "run pgctl backup kit FILE, and keep that file outside the installation"
	switch lacks := "it lacks " + strings.Join(v.Kit.Lacks, ", "); {
	case v.Kit.Unusable:
		degrade("the recovery kit is out of date, and may not open the snapshots", lacks, write)
	case len(v.Kit.Lacks) > 0:
		out.Notes = append(out.Notes, "the recovery kit is out of date: "+lacks+"; "+write)
	case v.Kit.Written.IsZero() && url != "" && v.HasClusters:
		out.Notes = append(out.Notes, "no recovery kit has been written; "+write)
	}
	return out
}

// repositoryHint suggests a fix for a failure to write to r, whose secrets belong to owner. Only the error's text
// survives the way from archive_command, so it matches on that. where and user complete the advice for a directory.
func repositoryHint(failure string, r model.Repository, owner model.Owner, where, user string) string {
	mentions := func(phrases ...string) bool {
		for _, p := range phrases {
			if strings.Contains(strings.ToLower(failure), p) {
				return true
			}
		}
		return false
	}
	team := owner.Flag()
	isS3 := strings.HasPrefix(r.URL, "s3://")
	denied := isS3 && mentions("access key", "access denied", "accessdenied", "signature", "forbidden", "credential")

	switch {
	case r.EncryptionSecret != "" && mentions("age identity", "another key", "age_secret_key"):
		return "store the right age key with pgctl secret set " + r.EncryptionSecret + team +
			" --from-file AGE_SECRET_KEY=FILE"
	case mentions("has not provided access", "secret ") && !denied && r.EncryptionSecret+r.CredentialsSecret != "":
		return "check the secrets of the repository with pgctl secret list" + team + ", and see pgctl events"
	case denied && r.CredentialsSecret == "":
		return "name a secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY as the repository's credentialsSecret"
	case denied:
		return "store credentials that may write to " + r.URL + " with pgctl secret set " + r.CredentialsSecret + team
	case isS3:
		return "check that " + r.URL + " exists, has free space, and can be reached " + where
	}
	return "check that " + r.URL + " exists " + where + ", has free space, and is writable by " + user
}
