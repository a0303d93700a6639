// Package archivecommand decides who may set a team's own archive command, and reports its failures. PostgreSQL's
// archiver runs it; see archive.PushBoth.
package archivecommand

import (
	"cmp"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/server"
)

var problems health.Catalog

var codeFailing = problems.Declare("archive-command-failing",
	"The team's own archive command fails, hangs or falls behind.")

// New returns the feature.
func New() feature.Feature {
	return feature.Feature{
		Planner: feature.Planner{Prepare: []feature.Step{checkPlan}, Review: []feature.ReviewFunc{warnOfUpgrade}},
		Health: []health.Rules{{
			Owner:    "archivecommand",
			Problems: problems,
			Checks:   health.Checks{health.StagePrimary: checkHealth},
		}},
	}
}

// checkPlan leaves changes to admins, since the command runs on the hosts, possibly as a user that clusters share.
func checkPlan(p *feature.Plan) (warnings []string, err error) {
	spec := &p.Wanted.Spec
	if spec.ArchiveCommand == cmp.Or(p.Current, &model.Cluster{}).Spec.ArchiveCommand {
		return nil, nil
	}
	if !p.Caller.IsAdmin() {
		return nil, server.Forbidden("permission denied: only an admin of all teams may set, change or remove %s",
			model.ArchiveCommandField)
	}

	source, exists := p.State.Cluster(cmp.Or(spec.Clone.Cluster, spec.Standby.Cluster))
	if p.Current == nil && exists && source.Spec.ArchiveCommand == spec.ArchiveCommand {
		return nil, model.Invalid(model.ArchiveCommandField, "is that of %s, whose archive must not get the WAL of a copy",
			source.Name)
	}
	return nil, nil
}

// warnOfUpgrade names what the team must do, since backup tools keep the WAL of each system identifier apart.
func warnOfUpgrade(p *feature.Plan) (warnings []string) {
	spec := &p.Wanted.Spec
	if p.Current == nil || spec.Version <= p.Current.Spec.Version || spec.ArchiveCommand == "" {
		return nil
	}
	return []string{model.ArchiveCommandField + " will get the WAL of a new system identifier, and fails if its tool " +
		"rejects that; right after the upgrade, tell the tool (pgbackrest stanza-upgrade), and take a full backup with it"}
}

func checkHealth(h *health.Check) {
	primary, _ := h.Instance(h.Leadership.Primary)
	if reason := h.LiveOf(primary.Incarnation).ArchiveCommandError; reason != "" {
		h.Add(api.Problem{
			Code:     codeFailing,
			Level:    api.LevelDegraded,
			Concern:  api.ConcernOther,
			Instance: primary.Name,
			Host:     primary.Host,
			Message:  "the team's archive command of " + h.Cluster.Name + " is failing",
			Reason:   reason,
			Hint:     "WAL is kept until it succeeds; repair it, or have an admin remove " + model.ArchiveCommandField,
		})
	}
}
