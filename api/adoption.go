package api

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

// AdoptionRequest is the body of POST /v1/adoptions. It has either Patroni, or Host and DataDir.
type AdoptionRequest struct {
	Name     string `json:"name"` // of the new cluster
	Team     string `json:"team,omitempty"`
	Patroni  string `json:"patroni,omitempty"` // URL of the REST API of any member
	Host     string `json:"host,omitempty"`
	DataDir  string `json:"dataDir,omitempty"`
	Manifest string `json:"manifest,omitempty"` // replaces the derived one

	DryRun bool `json:"dryRun,omitempty"`
	// Recover first starts a data directory in which no server runs, even in a dry run.
	Recover bool `json:"recover,omitempty"`
}

// AdoptionPlan tells what an adoption does.
type AdoptionPlan struct {
	Manifest string            `json:"manifest"`
	Owner    model.FormerOwner `json:"owner"`
	Refusals []string          `json:"refusals,omitempty"`
	Changes  []AdoptionChange  `json:"changes,omitempty"`
	Warnings []string          `json:"warnings,omitempty"` // what else would change or break
	Risks    []string          `json:"risks,omitempty"`    // that the cluster runs today
	Untried  []string          `json:"untried,omitempty"`  // what only the adoption itself can try

	// NeedsRecovery is true if no server runs in the data directory, so that the rest is unknown.
	NeedsRecovery bool `json:"needsRecovery,omitempty"`
	// Operation is the adoption, if it has begun.
	Operation model.OperationID `json:"operation,omitempty"`
}

// AdoptionChange is a difference that clients, load balancers or monitoring can see after an adoption.
type AdoptionChange struct {
	Subject string   `json:"subject"` // the name of a parameter, or words such as "health check /sync"
	Before  string   `json:"before"`
	After   string   `json:"after"` // in parentheses if only the instance will know it
	Hosts   []string `json:"hosts"`
}

// ReleaseRequest is the body of POST /v1/clusters/{name}/release.
type ReleaseRequest struct {
	Plain  bool `json:"plain,omitempty"` // leave plain PostgreSQL, even if the cluster came from Patroni
	DryRun bool `json:"dryRun,omitempty"`
}

// ReleasePlan tells what a release does.
type ReleasePlan struct {
	Scope    string         `json:"scope,omitempty"` // of the Patroni that gets the cluster; empty for plain PostgreSQL
	Members  []model.Member `json:"members"`         // the primary first; empty once the release has ended
	Refusals []string       `json:"refusals,omitempty"`
	Warnings []string       `json:"warnings,omitempty"`
	// Operation is the release, if it has begun.
	Operation model.OperationID `json:"operation,omitempty"`
}

// RefusalOf returns the refusals of a plan as a CodeRefused error, or nil if there are none. done is a participle.
func RefusalOf(done string, refusals []string) error {
	if len(refusals) == 0 {
		return nil
	}
	return model.Errorf(model.CodeRefused, "the cluster cannot be %s:\n- %s", done, strings.Join(refusals, "\n- ")).
		WithHint("nothing was changed")
}
