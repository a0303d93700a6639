package ha

import "github.com/pgctl/pgctl/model"

// SourceCache holds an agent's latest [Source]. For comparing histories, a Source is valid only if it was
// requested after the local WAL receiver stopped; otherwise the standby could appear to be ahead of its
// upstream. The zero value is an empty cache.
type SourceCache struct {
	Source  *Source // the latest valid response, or nil
	settled bool    // the instance is detached and has replayed all local WAL

	epoch    model.Epoch // of the last Lookup
	upstream model.Incarnation
}

// Lookup sets v.Source if the cached value is usable. refresh tells the caller to request a new one, and
// discard to ignore the response to any request in flight.
func (s *SourceCache) Lookup(v *InstanceView) (refresh, discard bool) {
	l, own := v.Leadership, v.Postgres
	detached := own.Directory == NoDirectory || v.Local.RewindEpoch != 0 || own.Receiver == "" && own.Upstream == ""
	upstream, name := Upstream(&l, v.Self.Incarnation)
	streaming := own.Upstream == name
	if settled := detached && own.ReplayDone; settled != s.settled {
		s.settled, s.Source, discard = settled, nil, true // an earlier response may predate received WAL
	}
	if l.Epoch != s.epoch || upstream != s.upstream { // a request to a dead primary must not hold up that to the next
		s.epoch = l.Epoch
		s.upstream = upstream
		discard = true
	}
	if upstream == "" || !detached && !streaming {
		s.Source = nil
		return false, discard
	}
	if stuck := streaming && own.ReplayDone && own.Receiver == ""; stuck && s.matches(v) {
		v.Source = s.Source
		return true, discard // the upstream may have removed the required WAL meanwhile
	}
	if s.matches(v) && (streaming || s.Source.CheckpointTimeline == s.Source.Timeline || l.Phase == model.Recruiting) {
		v.Source = s.Source
		return false, discard
	}
	return true, discard
}

// Store caches source, which may be nil, and sets v.Source if it describes the instance's current upstream.
func (s *SourceCache) Store(v *InstanceView, source *Source) {
	s.Source = source
	if s.matches(v) {
		v.Source = source
	}
}

func (s *SourceCache) matches(v *InstanceView) bool {
	upstream, _ := Upstream(&v.Leadership, v.Self.Incarnation)
	return s.Source != nil && s.Source.Epoch == v.Leadership.Epoch && s.Source.Incarnation == upstream
}

// Followable reports whether instance self can be the [Source], in epoch, for a standby whose WAL ends at
// follower. It must accept connections and be one of the following:
//   - the primary, with its promotion completed and recorded, so that the fork point is final;
//   - the source of a catch-up, whose WAL cannot grow because it has promised and was not promoted since;
//   - the elected instance in that same state, if it has replayed all its WAL and the follower has no more.
//     The new timeline will fork there, so the follower can attach before the promotion.
func Followable(
	l model.Leadership, self model.Incarnation, epoch model.Epoch, obs Observation, follower model.Position,
) bool {
	if l.Epoch != epoch || obs.State != Running || obs.NeedsWAL {
		return false
	}
	settled := !obs.Primary && obs.Local.Promise >= epoch && obs.Upstream == "" && obs.Receiver == "" &&
		obs.Position.Known() && obs.Position.Timeline == obs.Timeline && obs.Local.AcceptsTimeline(&l, obs.Timeline)
	if l.CatchUp != nil && l.CatchUp.From == self {
		return settled
	}
	if l.Phase == model.Promoting && l.Primary == self && settled {
		return obs.ReplayDone && !leftParentTimeline(&l, obs.Timeline) &&
			follower.Timeline == obs.Timeline && follower.LSN <= obs.Replayed
	}
	promoted := l.Phase == model.Steady || obs.Promoted != nil && obs.Promoted.Epoch == l.Epoch
	return l.Primary == self && obs.Primary && promoted
}

// leftParentTimeline reports whether the elected instance has moved past the timeline on which it was
// elected. For a standby, that means a promotion outside pgctl.
func leftParentTimeline(l *model.Leadership, timeline model.Timeline) bool {
	last := len(l.History) - 1
	return last >= 0 && l.History[last].Parent != 0 && timeline > l.History[last].Parent
}

// Preemptible reports whether a newer decision may interrupt the step.
func (s Step) Preemptible() bool { return s.Action == Confirm }

// Outdated reports whether a step begun under Leadership old should be cancelled under now. A hung promotion
// or recovery, or a base backup from a deposed primary, could otherwise block the new epoch forever.
func (s Step) Outdated(old, now model.Leadership) bool {
	switch s.Action {
	case Promote, Start, Follow, CatchUp, Detach, Close:
		return now.Epoch > old.Epoch
	case Clone, Rewind:
		return now.Primary != "" && now.Primary != old.Primary
	}
	return false
}
