package health

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// symptoms are the problems that say what does not work, and leave open why.
var symptoms = []model.ProblemCode{
	codePrimaryUnavailable,
	codePrimaryUnresponsive,
	codePrimaryDaemonUnreachable,
	codePrimaryClosed,
	codeCommitsBlocked,
	codeSwitchoverRunning,
	codeComparisonRunning,
	codeElectionRunning,
	codeElectionBlocked,
	codePromotionRunning,
	codePromotionFailed,
	codeStandbyFailed,
	codeStandbyUnreachable,
	codeStandbyNotStreaming,
}

// rank orders the problems by level, with root causes first. A root cause is as severe as the worst of its symptoms.
func (h *Check) rank() {
	for n := range h.Problems {
		if h.Problems[n].RootCause {
			h.attribute(&h.Problems[n])
		}
	}

	slices.SortStableFunc(h.Problems, func(a, b api.Problem) int { return cmp.Compare(order(a), order(b)) })
}

// levels lists those of problems, worst first.
var levels = append(slices.Clone(api.Levels), api.LevelWarning)

// order returns the rank of a problem; the worst has the lowest.
func order(p api.Problem) int {
	n := 2 * slices.Index(levels, p.Level)
	if p.RootCause {
		return n
	}
	return n + 1
}

// severityOf returns api.Problem.Severity. creating is set for a cluster that has never had clients.
func severityOf(p *api.Problem, creating bool) model.Severity {
	switch {
	case p.Level == api.LevelDown:
		return model.SeverityError
	case creating && !p.NeedsOperator:
		return model.SeverityInfo
	}
	return model.SeverityWarning
}

// attribute raises cause to the level of its symptoms, and withdraws their guesses at a fix for its host.
func (h *Check) attribute(cause *api.Problem) {
	for n := range h.Problems {
		p := &h.Problems[n]
		if !slices.Contains(symptoms, p.Code) || !h.dependsOn(p, cause.Host) {
			continue
		}

		if p.Level.Worse(cause.Level) {
			cause.Level = p.Level
		}
		if p.Host == cause.Host && p.Level != api.LevelDown { // the others tell how to get a primary
			p.Hint = ""
			p.SilentHost = false
		}
	}
}

// dependsOn reports whether a fault of host would explain a symptom.
func (h *Check) dependsOn(symptom *api.Problem, host string) bool {
	switch symptom.Code {
	case codePrimaryUnavailable:
		return symptom.Host == host
	case codeComparisonRunning, codeElectionRunning, codeSwitchoverRunning:
		former, ok := h.Instance(h.Leadership.Rule.Primary)
		return ok && former.Host == host
	}

	onHost := func(i api.InstanceRef) bool { return i.Host == host }
	return (host != "" && symptom.Host == host) || slices.ContainsFunc(symptom.WaitingFor, onHost)
}
