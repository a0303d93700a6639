package health

import (
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Kind is the declaration of a problem.
type Kind struct {
	Code    model.ProblemCode
	Meaning string // one sentence, for docs/reference/problems.md
}

// Catalog lists the problems of one owner. The zero value is empty.
type Catalog []Kind

// Declare adds a problem to c and returns its code. Call it only to initialize a package-level variable. The code
// needs an entry in docs/runbooks.md.
func (c *Catalog) Declare(code model.ProblemCode, meaning string) model.ProblemCode {
	*c = append(*c, Kind{Code: code, Meaning: meaning})
	return code
}

// AllProblems returns the problems of this package and of features.
func AllProblems(features []Rules) Catalog {
	all := slices.Clone(problems)
	for _, rules := range features {
		all = append(all, rules.Problems...)
	}
	return all
}

// Runbook returns the command that explains a problem, or "" if c does not declare it.
func (c *Catalog) Runbook(code model.ProblemCode) string {
	if !slices.ContainsFunc(*c, func(k Kind) bool { return k.Code == code }) {
		return ""
	}
	return api.Runbook(code)
}

// Rules is what a feature adds to the status of a cluster. Only Owner is required. The functions must be pure and
// quick, since a request runs them for every cluster.
type Rules struct {
	Owner    string  // the name of the feature
	Problems Catalog // all that the feature can report
	Checks   Checks
	// Passing lists the Problems that a switchover or rolling restart causes. They then count as activity.
	Passing []model.ProblemCode
	// Describe fills the feature's fields of the status, and appends its notes. Leadership may be nil.
	Describe func(*Check, *api.ClusterStatus)
}

// Checks holds the functions that report problems with [Check.Add].
type Checks map[Stage]func(*Check)

// Stage decides for which clusters a check runs, and where its problems are listed. Problems are ordered by level,
// then by api.Problem.RootCause, then by stage, then by feature. The first is the summary of the cluster, unless it is
// an api.LevelWarning.
type Stage int

// The stages, in order. Those up to StageClients are for clusters that should be running. Leadership is not nil from
// StageStorage to StageClients.
const (
	StageReplacement Stage = iota // work that replaces the cluster's data; see Check.SkipRest
	StageStorage                  // what an instance needs to start
	StageCopies                   // copies of the data outside the cluster
	StagePrimary                  // after the primary's availability; needs a steady primary and heartbeat data
	StageConsumers                // of the primary's changes; needs the same
	StageInstances                // after the standbys' availability
	StageClients                  // the ways in; needs a steady cluster that has been open
	StageStopped                  // only for a cluster that is stopped or deleted
	StageAlways
)

// Check collects the problems of one cluster.
type Check struct {
	View
	Problems []api.Problem // found so far

	live     map[model.Incarnation]api.LiveStatus
	catalog  Catalog // of the owner whose rules are running
	skipRest bool

	// Planned work that has not been admitted yet is not a problem, since it may wait for days.
	restartWaits, switchoverWaits bool
}

// Add reports a problem, whose Code must be in the caller's Catalog. It sets the Runbook.
func (h *Check) Add(p api.Problem) {
	p.Reason = model.InlineHints(p.Reason)
	p.Runbook = h.catalog.Runbook(p.Code)
	h.Problems = append(h.Problems, p)
}

// SkipRest declares in StageReplacement that the problems so far explain why the cluster is down. Of the later stages,
// only StageAlways runs.
func (h *Check) SkipRest() { h.skipRest = true }

// Concerning runs check, and gives the problems that it finds a Concern.
func (h *Check) Concerning(c api.Concern, check func()) {
	known := len(h.Problems)
	check()
	for n := known; n < len(h.Problems); n++ {
		h.Problems[n].Concern = c
	}
}

// LiveOf returns the last report of an incarnation, however old, or the zero value if there is none.
func (h *Check) LiveOf(incarnation model.Incarnation) api.LiveStatus { return h.live[incarnation] }

// runStage runs the features' checks of one stage.
func (h *Check) runStage(stage Stage) {
	for _, rules := range h.Features {
		if check := rules.Checks[stage]; check != nil {
			h.catalog = rules.Problems
			check(h)
		}
	}
	h.catalog = problems
}
