package incidents

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// lossByRevert returns the verdict if copies have gone back in time in a way that may have cost commits. found is false
// otherwise.
func (a *account) lossByRevert() (_ api.DataLoss, reason string, found bool) {
	for _, r := range a.promotions {
		if m := r.Missing; m != nil {
			return api.DataLossPossible, fmt.Sprintf("hosts went back in time, and %s has since returned with "+
				"acknowledged commits that %s lacks: %s", m.Instance, a.successor, m), true
		}
	}
	if late := a.events.where(a.isLateEvidence); len(late) > 0 {
		return api.DataLossPossible, "it has since turned out that " + late.first().Message, true
	}

	unvouched := func(r model.TimelineRecord) bool { return r.AfterRevert && r.Comparison != nil }
	if slices.ContainsFunc(a.promotions, unvouched) {
		return api.DataLossPossible, "an instance went back in time, and too few others had kept running to tell " +
			"whether they did too; " + a.successor + " has the WAL of all that answered", true
	}
	return "", "", false
}

// comparison returns that of the last choice of a primary, or nil if instances that had kept running vouched for it.
func (a *account) comparison() *model.Comparison {
	if n := len(a.promotions); n > 0 {
		return a.promotions[n-1].Comparison
	}
	return a.evidence.of(model.EventPrimaryResumed).last().Details.Comparison
}

// basis says what the verdict "none" rests on after a crash or a failover.
func (a *account) basis() string {
	c := a.comparison()
	switch {
	case c == nil && len(a.promotions) == 0:
		return "its host kept running"
	case c == nil:
		return "a quorum of instances kept running"
	}

	text := "hosts restarted, and no instance had later WAL"
	if len(c.Absent) > 0 {
		text = "hosts restarted, and no instance that answered had later WAL (" + strings.Join(c.Absent, ", ") + " did not)"
	}
	switch c.Archive {
	case model.ArchiveAnswered:
		text += ", nor had the repository"
	case model.ArchiveUnavailable:
		text += "; the repository did not answer"
	}
	return text + "; a revert of all those copies to snapshots would not show"
}

// isLateEvidence reports whether e says that a repository has WAL which the comparison of this incident has missed.
func (a *account) isLateEvidence(e model.Event) bool {
	c := a.comparison()
	wal := e.Details.DivergedWAL
	if e.Kind.Subject() != "revert" || wal == nil || c == nil || c.Archive == model.ArchiveAnswered || e.At.Before(a.to) {
		return false
	}

	fork := c.FormerEnd
	if n := len(a.promotions); n > 0 {
		fork = a.promotions[n-1].Switch
	}
	return wal.From <= fork && fork < wal.To
}

// holdsMissingCommits reports whether the named instance still keeps commits that this incident has lost.
func (a *account) holdsMissingCommits(instance string) bool {
	lost := func(r model.TimelineRecord) bool { return r.Missing != nil && r.Missing.Instance == instance }
	keeps := func(l api.LiveStatus) bool { return l.Instance == instance && l.Missing != nil }
	return slices.ContainsFunc(a.promotions, lost) && slices.ContainsFunc(a.live, keeps)
}

// describeAcceptedLoss returns a colon and the evidence of a revert that the operator had, or "".
func (a *account) describeAcceptedLoss() string {
	var facts []string
	var comparison model.Event // each replaces the one before, as when another host has returned
	for _, e := range a.related.between(a.from, a.to) {
		switch e.Kind {
		case model.EventRevertInstance:
			facts = append(facts, e.Message)
		case model.EventComparisonChanged:
			comparison = e
		}
	}
	if comparison.Severity == model.SeverityError {
		facts = append(facts, comparison.Message)
	}
	if len(facts) == 0 {
		return ""
	}
	return ": " + strings.Join(slices.Compact(facts), "; ")
}
