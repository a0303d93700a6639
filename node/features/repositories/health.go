package repositories

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

// CodeMismatch is the problem of a host that has something else in place of a repository.
var CodeMismatch = problems.Declare("repository-mismatch",
	"What a host has at the location of a repository is not that repository.")

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "repositories",
		Problems: problems,
		Checks:   health.Checks{health.StageCopies: checkRepositories},
	}
}

func checkRepositories(h *health.Check) {
	for _, r := range h.Cluster.Repositories() {
		checkRepository(h, r)
	}
}

func checkRepository(h *health.Check, r model.ClusterRepository) {
	hosts := map[model.RepositoryFault][]string{}
	for _, i := range h.Instances {
		if !h.Unreachable(i.Incarnation) {
			fault := h.LiveOf(i.Incarnation).RepositoryFaultOf(r.Name)
			hosts[fault] = append(hosts[fault], i.Host)
		}
	}

	url := r.Spec.Repository.URL
	p := api.Problem{Code: CodeMismatch, Level: api.LevelDegraded, Concern: api.ConcernOther}
	report := func(on []string) {
		p.Host = slices.Min(on)
		p.Message = r.Name.Qualify(url + " on " + strings.Join(slices.Sorted(slices.Values(on)), ", ") +
			" is not the repository")
		h.Add(p)
	}

	// The primary reports its own missing directory as a failure to archive.
	primaryFault := h.LiveOf(h.Leadership.Primary).RepositoryFaultOf(r.Name)
	if absent := hosts[model.RepositoryAbsent]; len(absent) > 0 && primaryFault != model.RepositoryAbsent {
		p.Reason = "the directory does not exist, so WAL would not be archived after a failover"
		p.Hint = "mount the repository there"
		report(absent)
	}

	if unmarked := hosts[model.RepositoryUnmarked]; len(unmarked) > 0 {
		// This is not p.Command: only a person can tell a lost repository from one that no host has mounted.
		accept := health.AcceptCommand(r.Spec.Repository) + " --host " + slices.Min(unmarked)
		p.Reason = "it lacks pgctl's marker, so nothing is written to it or deleted from it"
		p.Hint = health.MismatchHint(r.Spec.Repository, "there", accept)
		report(unmarked)
	}
}
