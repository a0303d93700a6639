package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// Divergence is how an instance's WAL relates to that of a source.
type Divergence int

// Results of CheckDivergence.
const (
	NotDiverged  Divergence = iota // a prefix of the source's WAL: can stream
	Diverged                       // forked from the source's history: needs pg_rewind
	Incompatible                   // different WAL under the same timeline ID: needs a new base backup
)

// historyBefore returns the entries of h that precede timeline t.
func historyBefore(h model.TimelineHistory, t model.Timeline) model.TimelineHistory {
	at := slices.IndexFunc(h, func(s model.TimelineSwitch) bool { return s.Timeline >= t })
	if at < 0 {
		return h
	}
	return h[:at]
}

// compareHistories compares an instance's WAL with the source's by timeline history and LSN.
func compareHistories(s PostgresStatus, source Source) (Divergence, string) {
	own := model.Position{Timeline: s.Timeline, LSN: s.Replayed}
	if s.Delayed && s.Position.Compare(own) > 0 { // received WAL will be replayed eventually
		own = s.Position
	}
	end, shared := source.History.EndOf(own.Timeline)
	former := historyBefore(source.History, own.Timeline)
	if (shared || own.Timeline == source.Timeline) && len(s.History) > 0 && len(former) > 0 &&
		!slices.Equal(s.History, former) {
		return Incompatible, fmt.Sprintf(
			"local timeline %d differs from the primary's; an instance was promoted outside pgctl", own.Timeline)
	}
	if own.Timeline == source.Timeline {
		if own.LSN <= source.End {
			return NotDiverged, fmt.Sprintf("%s is within the primary's WAL", own)
		}
		return Incompatible, fmt.Sprintf("%s is past the primary's end of WAL %s on the same timeline", own, source.End)
	}
	switch {
	case !shared:
		return Diverged, fmt.Sprintf("timeline %d is not in the primary's history", own.Timeline)
	case own.LSN > end:
		return Diverged, fmt.Sprintf("%s is past the primary's fork point %s", own, end)
	}
	return NotDiverged, fmt.Sprintf("%s is in the primary's timeline history", own)
}

// CheckDivergence compares an instance's WAL with the source's and explains the result. The instance must
// have no WAL receiver and must have replayed all local WAL.
//
// Comparing histories is not sufficient. A promotion outside pgctl can take a timeline ID that the store
// later allocates to another instance at the same fork point. Histories and LSNs then match although the WAL
// differs (P2), so a timeline that local does not accept must have the same origin as the source's.
func CheckDivergence(l *model.Leadership, local Local, s PostgresStatus, source Source) (Divergence, string) {
	own := s.Timeline
	if s.Delayed {
		own = max(own, s.Position.Timeline)
	}
	_, shared := source.History.EndOf(own)
	if !local.AcceptsTimeline(l, own) && (shared || own == source.Timeline) && !sameOrigins(local, s, own, source) {
		return Incompatible, fmt.Sprintf(
			"promoted outside pgctl to timeline %d, which belongs to another instance", own)
	}
	if t, found := reusedTimeline(s, source); found {
		return Incompatible, fmt.Sprintf("local timeline %d comes from another promotion than the primary's", t)
	}
	return compareHistories(s, source)
}

// reusedTimeline returns a timeline that began with another record than the source's of the same ID. A store that was
// reverted with its hosts allocates IDs again.
func reusedTimeline(s PostgresStatus, source Source) (_ model.Timeline, found bool) {
	for _, own := range s.Origins {
		differs := func(o model.TimelineOrigin) bool { return o.Timeline == own.Timeline && o != own }
		if slices.ContainsFunc(source.Origins, differs) {
			return own.Timeline, true
		}
	}
	return 0, false
}

// sameOrigins reports whether all timelines that the instance reached without its agent, up to own, come from the same
// promotions as the source's. That happens when PostgreSQL follows its upstream through a switchover by itself.
func sameOrigins(local Local, s PostgresStatus, own model.Timeline, source Source) bool {
	shared := func(t model.Timeline) bool {
		return slices.ContainsFunc(s.Origins, func(o model.TimelineOrigin) bool {
			return o.Timeline == t && slices.Contains(source.Origins, o)
		})
	}
	return own == s.Timeline && shared(own) && !slices.ContainsFunc(s.History, func(h model.TimelineSwitch) bool {
		return h.Timeline > local.MaxTimeline && !shared(h.Timeline)
	})
}

// ApplyCorrection copies the fields that [InstanceView.CorrectedLocal] may change from own to l.
func (l *Local) ApplyCorrection(own Local) {
	l.MaxTimeline = own.MaxTimeline
	l.PendingEpoch = own.PendingEpoch
	l.RewindEpoch = own.RewindEpoch
	l.Rewound = own.Rewound
	l.Overtaken = own.Overtaken
}

// CorrectedLocal returns v.Local, adjusted so that it does not accept a timeline that the instance reached
// outside pgctl's control. The agent persists the result before stopping PostgreSQL destroys the evidence.
//
// After an external promotion, PendingEpoch is cleared. If the timeline ID belongs to another incarnation,
// MaxTimeline drops below it, because two timelines with the same ID and fork point are otherwise
// indistinguishable. The same applies if a restored store reallocated the ID in an epoch that this
// incarnation has not seen.
//
// A running primary has reached consistency, so its rewind state is cleared too.
func (v InstanceView) CorrectedLocal() Local {
	own := v.Local
	own.Overtaken = own.Overtaken || v.Postgres.Overtaken
	if own.Rewound && v.Postgres.State == Running && v.Postgres.Primary {
		own.RewindEpoch, own.Rewound = 0, false
	}
	record, known := v.Leadership.Record(v.Postgres.Timeline)
	again := known && record.Epoch > max(own.Promise, ruleEpoch(own))
	if !again && (!v.Postgres.Primary || known && record.Primary == v.Self.Incarnation) {
		return own
	}
	if own.PendingEpoch = 0; known && v.Postgres.Timeline > 1 {
		own.MaxTimeline = min(own.MaxTimeline, v.Postgres.Timeline-1)
	}
	return own
}
