package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

// Fit is how a log relates to a leader's.
type Fit int

// The fits.
const (
	Fits     Fit = iota // a point of the leader's history: it may follow
	Diverged            // it left that history: it must be rewound
	Beyond              // it has what the leader lost, on the same timeline
)

// historyBefore is the ancestry of a timeline in that of a later one.
func historyBefore(h model.TimelineHistory, t model.Timeline) model.TimelineHistory {
	at := slices.IndexFunc(h, func(s model.TimelineSwitch) bool { return s.Timeline >= t })
	if at < 0 {
		return h
	}
	return h[:at]
}

// compareHistories holds an instance's log, replayed to its end and with no receiver, against a leader's.
func compareHistories(s Server, source Source) (Fit, string) {
	own := model.Position{Timeline: s.Timeline, LSN: s.Replayed}
	if s.Delayed && s.Position.Compare(own) > 0 { // received, and not replayed for a long time yet
		own = s.Position
	}
	end, shared := source.History.EndOf(own.Timeline)
	former := historyBefore(source.History, own.Timeline)
	if (shared || own.Timeline == source.Timeline) && len(s.History) > 0 && len(former) > 0 && !slices.Equal(s.History, former) {
		return Beyond, fmt.Sprintf("its timeline %d is not the leader's: somebody promoted by hand", own.Timeline)
	}
	if own.Timeline == source.Timeline {
		if own.LSN <= source.End {
			return Fits, fmt.Sprintf("%s is a point of the leader's log", own)
		}
		return Beyond, fmt.Sprintf("%s is beyond the leader's end %s on the same timeline", own, source.End)
	}
	switch {
	case !shared:
		return Diverged, fmt.Sprintf("timeline %d is not in the leader's history", own.Timeline)
	case own.LSN > end:
		return Diverged, fmt.Sprintf("%s is beyond %s, where the leader left that timeline", own, end)
	}
	return Fits, fmt.Sprintf("%s is a point of the leader's history", own)
}

// Fitting holds an instance's log against a leader's, as Compare does, knowing also which timelines its life
// was ever ordered to be on. Two histories under one number can leave their parent at the same point: somebody
// promoted by hand, and the store, which did not hear of it, gave the number to another. Then timelines and
// positions agree, and what the log holds does not.
func Fitting(l *model.Leadership, local Local, s Server, source Source) (Fit, string) {
	own := s.Timeline
	if s.Delayed {
		own = max(own, s.Position.Timeline)
	}
	_, shared := source.History.EndOf(own)
	if !local.Ordered(l, own) && (shared || own == source.Timeline) {
		return Beyond, fmt.Sprintf("its timeline %d was given to another: somebody promoted it by hand", own)
	}
	return compareHistories(s, source)
}

// Disown takes over what Disowned has changed.
func (l *Local) Disown(own Local) {
	l.Mark, l.Ahead, l.Rewinding, l.Rewound = own.Mark, own.Ahead, own.Rewinding, own.Rewound
}

// Disowned is what a life keeps of its mark when it is to stop. Where somebody promoted it by hand, no number that is given
// out later is its own. Where the number was given to another life already, its mark lies below that timeline: a log that
// left the same parent at the same place could not be told from that one's. So it does where a number was given out in an
// epoch that this life has not seen: a restored store gave it out again.
//
// Whoever runs as a primary has been consistent: its rewind is over, and the source's log is of no use to it any more.
func (v InstanceView) Disowned() Local {
	own := v.Local
	if own.Rewound && v.Server.State == Running && v.Server.Primary {
		own.Rewinding, own.Rewound = 0, false
	}
	record, known := v.Leadership.Record(v.Server.Timeline)
	again := known && record.Epoch > max(own.Promise, ruleEpoch(own))
	if !again && (!v.Server.Primary || known && record.Primary == v.Self.Incarnation) {
		return own
	}
	if own.Ahead = 0; known && v.Server.Timeline > 1 {
		own.Mark = min(own.Mark, v.Server.Timeline-1)
	}
	return own
}
