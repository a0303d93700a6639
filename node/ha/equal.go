package ha

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// SameState reports whether r and o are equal apart from values that change continuously, such as LSNs,
// progress, ages and probes. It runs for every heartbeat, so it avoids reflection.
func (r *Report) SameState(o *Report) bool {
	return r.Instance == o.Instance &&
		r.Incarnation == o.Incarnation &&
		r.SystemID == o.SystemID &&
		r.State == o.State &&
		r.Detail == o.Detail &&
		r.Queued == o.Queued &&
		r.Failure == o.Failure &&
		r.NeedsWAL == o.NeedsWAL &&
		r.DiskFull == o.DiskFull &&
		r.PortError == o.PortError &&
		r.Readiness.Equal(&o.Readiness) &&
		r.DiskLevel == o.DiskLevel &&
		r.ArchiveBacklog == o.ArchiveBacklog &&
		r.Unresponsive == o.Unresponsive &&
		r.Frozen == o.Frozen &&
		(r.StoreAge > FenceAfter) == (o.StoreAge > FenceAfter) &&
		r.IncarnationLost == o.IncarnationLost &&
		r.Primary == o.Primary &&
		r.Open == o.Open &&
		r.Opening == o.Opening &&
		r.Epoch == o.Epoch &&
		r.End.Timeline == o.End.Timeline &&
		r.Cold == o.Cold &&
		r.AwaitsComparison == o.AwaitsComparison &&
		r.Stored == o.Stored &&
		r.Acknowledged == o.Acknowledged &&
		equalPointees(r.Missing, o.Missing) &&
		r.Archive == o.Archive &&
		r.Parent == o.Parent &&
		r.Upstream == o.Upstream &&
		r.Version == o.Version &&
		r.HighestEpoch == o.HighestEpoch &&
		equalPointees(r.Promise, o.Promise) &&
		equalPointees(r.StoppedAt, o.StoppedAt) &&
		slices.EqualFunc(r.Senders, o.Senders, sameSender) &&
		equalPointees(r.Promoted, o.Promoted) &&
		equalPointees(r.Confirmed, o.Confirmed) &&
		slices.Equal(r.PendingRestart, o.PendingRestart) &&
		r.RestartInPlace == o.RestartInPlace &&
		r.Restarted == o.Restarted &&
		r.AppliedRevision == o.AppliedRevision &&
		r.SpecRejected == o.SpecRejected &&
		r.Settings == o.Settings &&
		r.LastError == o.LastError &&
		r.Leased == o.Leased &&
		r.Guarded == o.Guarded &&
		r.Armed == o.Armed &&
		r.FailsafePrimary == o.FailsafePrimary &&
		slices.EqualFunc(r.LogicalSlots, o.LogicalSlots, sameSlot) &&
		r.ReplayPaused == o.ReplayPaused &&
		r.Collations == o.Collations &&
		r.Details.SameState(&o.Details) &&
		(r.NewerRule == nil) == (o.NewerRule == nil)
}

// SameStateAndProgress is like SameState but also compares LSNs, progress and archiving status.
func (r *Report) SameStateAndProgress(o *Report) bool {
	return r.SameState(o) &&
		r.End == o.End &&
		r.Replayed == o.Replayed &&
		r.PrimaryEnd == o.PrimaryEnd &&
		r.Progress == o.Progress &&
		r.Details.SameProgress(&o.Details) &&
		r.CommitWait == o.CommitWait &&
		slices.EqualFunc(r.Senders, o.Senders, func(a, b WALSender) bool { return a.Flushed == b.Flushed })
}

func equalPointees[T comparable](a, b *T) bool {
	return a == b || a != nil && b != nil && *a == *b
}

func sameSender(a, b WALSender) bool {
	return a.Incarnation == b.Incarnation && a.Epoch == b.Epoch && a.Streaming == b.Streaming
}

func sameSlot(a, b model.SlotReport) bool { return a.Name == b.Name && a.State == b.State }
