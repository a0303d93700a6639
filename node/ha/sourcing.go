package ha

import "github.com/pgctl/pgctl/node/model"

// Sourcing is what an agent knows of the data of the leader that its instance is to follow, or catch up from. An answer
// counts only if it was asked for after the own receiver was gone: the leader must not seem to end
// before us.
type Sourcing struct {
	Source  *Source // the last answer that counts; nil: none
	settled bool    // alone and replayed to the end: the state in which histories are compared
}

// Look takes a view into account and puts the source into it that may be relied on. ask says that an
// answer is needed; void that one that is under way must not count.
func (s *Sourcing) Look(v *InstanceView) (refresh, discard bool) {
	l, own := v.Leadership, v.Server
	detached := own.Directory == NoDirectory || v.Local.Rewinding != 0 || own.Receiver == "" && own.Upstream == ""
	upstream, name := Upstream(&l, v.Self.Incarnation)
	streaming := own.Upstream == name
	if settled := detached && own.AtEnd; settled != s.settled {
		s.settled, s.Source, discard = settled, nil, true // an older answer knows less than what was received
	}
	if upstream == "" || !detached && !streaming {
		s.Source = nil
		return false, discard
	}
	if stuck := streaming && own.AtEnd && own.Receiver == ""; stuck && s.matches(v) {
		v.Source = s.Source
		return true, discard // the leader may have let go meanwhile of what it needs
	}
	if s.matches(v) && (streaming || s.Source.Checkpoint == s.Source.Timeline || l.Phase == model.Recruiting) {
		v.Source = s.Source
		return false, discard
	}
	return true, discard
}

// Take notes an answer, nil for none, and puts it into the view if it is of whom this instance is to stream from.
func (s *Sourcing) Take(v *InstanceView, source *Source) {
	s.Source = source
	if s.matches(v) {
		v.Source = source
	}
}

func (s *Sourcing) matches(v *InstanceView) bool {
	upstream, _ := Upstream(&v.Leadership, v.Self.Incarnation)
	return s.Source != nil && s.Source.Epoch == v.Leadership.Epoch && s.Source.Incarnation == upstream
}

// Followable says whether an instance leads the epoch and its data can be followed by a log that ends at follower: a
// promotion that is under way, or not noted yet, has an end that may still move. Or nothing comes to its log any more,
// since it has pledged, and nobody has promoted it by hand since: then another can catch up from it; and if it was chosen
// to lead and has replayed everything, its next timeline begins there, and whoever has received no more can follow it
// before it is promoted. Nobody can stream from a starved one.
func Followable(l model.Leadership, self model.Incarnation, epoch model.Epoch, obs Observed, follower model.Position) bool {
	if l.Epoch != epoch || obs.State != Running || obs.Unasked {
		return false
	}
	settled := !obs.Primary && obs.Local.Promise >= epoch && obs.Upstream == "" && obs.Receiver == "" &&
		obs.Position.Known() && obs.Position.Timeline == obs.Timeline && obs.Local.Ordered(&l, obs.Timeline)
	if l.CatchUp != nil && l.CatchUp.From == self {
		return settled
	}
	if l.Phase == model.Promoting && l.Primary == self && settled {
		return obs.AtEnd && !leftParentTimeline(&l, obs.Timeline) && follower.Timeline == obs.Timeline && follower.LSN <= obs.Replayed
	}
	promoted := l.Phase == model.Steady || obs.Promoted != nil && obs.Promoted.Epoch == l.Epoch
	return l.Primary == self && obs.Primary && promoted
}

// leftParentTimeline says whether somebody promoted the chosen one by hand since it was chosen.
func leftParentTimeline(l *model.Leadership, timeline model.Timeline) bool {
	last := len(l.History) - 1
	return last >= 0 && l.History[last].Parent != 0 && timeline > l.History[last].Parent
}

// Yields says whether a step that is under way gives way to newer decisions.
func (s Step) Yields() bool { return s.Do == Confirm }

// Outdated says whether a step that was begun under an older leadership is to end because its epoch is
// over and it could hold up the next one for ever: a promotion or a recovery that does not come to its
// end, a copy from a leader that was replaced.
func (s Step) Outdated(old, now model.Leadership) bool {
	switch s.Do {
	case Promote, Start, Follow, CatchUp, Detach, Close:
		return now.Epoch > old.Epoch
	case CopyData, Rewind:
		return now.Primary != "" && now.Primary != old.Primary
	}
	return false
}
