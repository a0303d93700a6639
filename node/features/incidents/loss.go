package incidents

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// cancelWindow is how far from an incident a report of canceled commits may concern it. Agents send one a minute.
const cancelWindow = 2 * time.Minute

// auditWindow is how long a primary may take to notice a setting that lowers synchronous_commit.
const auditWindow = time.Minute

// loss says "none" only where a guarantee or an examination of the WAL supports that.
func (a *account) loss() (api.DataLoss, string) {
	forced := slices.ContainsFunc(a.promotions, func(r model.TimelineRecord) bool { return r.DataLossAccepted })
	request := a.evidence.of(model.EventFailoverManual).last()
	withoutConsent := request.Severity == model.SeverityWarning // see ha.failoverAfterRestore
	replaced := a.events.between(a.from, a.to).has(model.EventRestoreReplaced, model.EventClusterCreated,
		model.EventMigrationCutover)
	verdict, reason, reverted := a.lossByRevert()
	switch {
	case forced && request.Kind != model.EventFailoverManual:
		return api.DataLossPossible, "an operator chose the primary; the event log no longer has the request"
	case forced && !withoutConsent:
		return api.DataLossPossible, "an operator forced the failover and accepted a loss" + a.describeAcceptedLoss()
	case reverted:
		return verdict, reason
	case a.ongoing:
		return api.DataLossUnknown, "the incident is not over"
	case replaced:
		return api.DataLossUnknown, "a restore, upgrade or cutover has replaced the data"
	case forced:
		return api.DataLossNone, "all instances answered, and none had later WAL than " + a.successor +
			"; a revert of all those copies to snapshots would not show"
	case a.handedOver():
		return api.DataLossNone, a.successor + " had all WAL of " + a.former
	case len(a.evidence) == 0 || len(a.promotions) != len(a.evidence.of(model.EventPrimarySteady)):
		return api.DataLossUnknown, "the records of that time are incomplete"
	case a.successor != a.former || len(a.promotions) > 1:
		return a.lossByFailover()
	case a.lacksEnd():
		return api.DataLossUnknown, "it is not recorded how the outage ended"
	case a.isPlannedRestart():
		return api.DataLossNone, a.former + " was shut down in order, and remained the primary"
	case a.restarted() && a.mayHaveHadUnsafeCommits():
		return api.DataLossPossible, "a setting had lowered synchronous_commit; with off, a crash can lose the last commits"
	case a.restarted():
		return api.DataLossNone, "crash recovery keeps every commit that did not use synchronous_commit=off; " + a.basis()
	}
	return api.DataLossNone, a.former + " kept running, and remained the primary"
}

// mayHaveHadUnsafeCommits reports whether synchronous_commit may have been lowered when the incident began.
func (a *account) mayHaveHadUnsafeCommits() bool {
	lasted := a.data.UnsafeCommits || a.data.UnsafeCommitsUntil.After(a.from)
	return lasted && a.data.UnsafeCommitsFrom.Before(a.to.Add(auditWindow))
}

func (a *account) lossByFailover() (api.DataLoss, string) {
	diverged := a.related.where(a.isDivergence)
	hasCommits := slices.ContainsFunc(diverged, func(e model.Event) bool { return e.Severity != model.SeverityInfo })
	examined := len(a.promotions) == 1 && slices.ContainsFunc(diverged, func(e model.Event) bool {
		return e.Instance == a.former && !e.Details.DivergedWAL.Partial
	})
	asynchronous := slices.ContainsFunc(a.promotions, func(r model.TimelineRecord) bool { return r.Mode != model.Quorum })
	unsafe := slices.ContainsFunc(a.promotions, func(r model.TimelineRecord) bool { return r.UnsafeCommits })
	inherited := a.events.where(a.isInheritedSetting)

	switch {
	case unsafe: // with off, a commit need not be in the former primary's WAL either
		return api.DataLossPossible, a.describeUnsafeCommits()
	case len(inherited) > 0:
		return api.DataLossPossible, "the new primary has found that " + inherited.first().Message
	case examined && !hasCommits:
		return api.DataLossNone, a.successor + " has every commit that was found on " + a.former + "; " + a.basis()
	case asynchronous && hasCommits:
		return api.DataLossPossible, "replication was asynchronous, and WAL has been found that the new primary lacks"
	case asynchronous:
		return api.DataLossUnknown, "replication was asynchronous, so " + a.former + " may have had later commits"
	case a.events.between(a.from.Add(-cancelWindow), a.to.Add(cancelWindow)).has(model.EventCommitsCancelled):
		return api.DataLossPossible, "commits were canceled while they waited for a standby, and succeeded with a warning"
	case hasCommits:
		return api.DataLossPossible, "only for sessions that had lowered synchronous_commit; " + a.successor +
			" has every other acknowledged commit"
	}
	return api.DataLossNone, a.successor + " has every commit that waited for a standby; " + a.basis()
}

// describeUnsafeCommits quotes the warning that names the settings, if the event log still has it.
func (a *account) describeUnsafeCommits() string {
	warnings := a.events.between(time.Time{}, a.to).of(model.EventCommitsUnprotected)
	if len(warnings) == 0 {
		return "a setting had lowered synchronous_commit, so some commits did not wait for a standby"
	}
	e := warnings.last()
	return "pgctl had warned on " + e.At.UTC().Format(time.DateOnly) + " that " + e.Message
}

// isInheritedSetting reports whether e is about a lowered synchronous_commit that was made so shortly before this
// incident that only the successor has seen it.
func (a *account) isInheritedSetting(e model.Event) bool {
	promotedThen := func(r model.TimelineRecord) bool { return e.At.After(r.At) && r.Epoch == e.Details.InheritedIn }
	return e.Details.InheritedIn != 0 && slices.ContainsFunc(a.promotions, promotedThen)
}

// isDivergence reports whether e is about WAL that forks where this incident's timeline does. A host may return with
// it long afterwards.
func (a *account) isDivergence(e model.Event) bool {
	wal := e.Details.DivergedWAL
	forksThere := func(r model.TimelineRecord) bool { return e.At.After(r.At) && r.Switch == wal.From }
	return e.Kind == model.EventWALDiverged && wal != nil && slices.ContainsFunc(a.promotions, forksThere)
}
