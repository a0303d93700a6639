package ha

import "slices"

// SameState reports whether r and o are equal apart from values that change continuously, such as LSNs,
// progress, ages and probes. It runs for every heartbeat, so it avoids reflection.
func (r *Report) Same(o *Report) bool {
	return r.Instance == o.Instance &&
		r.Incarnation == o.Incarnation &&
		r.SystemID == o.SystemID &&
		r.State == o.State &&
		r.Detail == o.Detail &&
		r.Failed == o.Failed &&
		r.Unasked == o.Unasked &&
		r.DiskFull == o.DiskFull &&
		r.Mute == o.Mute &&
		r.Frozen == o.Frozen &&
		(r.StoreAge > FenceAfter) == (o.StoreAge > FenceAfter) &&
		r.CutOff == o.CutOff &&
		r.IncarnationLost == o.IncarnationLost &&
		r.Primary == o.Primary &&
		r.Open == o.Open &&
		r.Epoch == o.Epoch &&
		r.End.Timeline == o.End.Timeline &&
		r.Parent == o.Parent &&
		r.Upstream == o.Upstream &&
		r.Version == o.Version &&
		r.Promised == o.Promised &&
		equalPointees(r.Promise, o.Promise) &&
		equalPointees(r.StoppedAt, o.StoppedAt) &&
		slices.EqualFunc(r.Senders, o.Senders, sameSender) &&
		equalPointees(r.Promoted, o.Promoted) &&
		equalPointees(r.Confirmed, o.Confirmed) &&
		slices.Equal(r.Pending, o.Pending) &&
		r.InPlace == o.InPlace &&
		r.Restarted == o.Restarted &&
		r.Applied == o.Applied &&
		r.Refuses == o.Refuses &&
		r.Leased == o.Leased &&
		r.Guarded == o.Guarded &&
		r.Armed == o.Armed &&
		r.Unguarded == o.Unguarded &&
		r.Listed == o.Listed &&
		r.HoldsVacuum == o.HoldsVacuum &&
		r.Paused == o.Paused &&
		r.SortsOtherwise == o.SortsOtherwise &&
		(r.Ahead == nil) == (o.Ahead == nil)
}

// SameStateAndProgress is like SameState but also compares LSNs, progress and archiving status.
func (r *Report) SameAll(o *Report) bool {
	return r.Same(o) &&
		r.End == o.End &&
		r.Replayed == o.Replayed &&
		r.PrimaryEnd == o.PrimaryEnd &&
		r.Progress == o.Progress &&
		r.Waiting == o.Waiting &&
		r.Archived == o.Archived &&
		r.Unarchived == o.Unarchived &&
		slices.EqualFunc(r.Senders, o.Senders, func(a, b Sender) bool { return a.Flushed == b.Flushed })
}

func equalPointees[T comparable](a, b *T) bool {
	return a == b || a != nil && b != nil && *a == *b
}

func sameSender(a, b Sender) bool {
	return a.Incarnation == b.Incarnation && a.Epoch == b.Epoch && a.Streaming == b.Streaming
}
