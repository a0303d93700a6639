package ha

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// Observed is what a look at an instance shows: what decisions need, and what reports add.
type Observed struct {
	Server
	Mute       bool // it took sessions, and does not answer
	Frozen     bool // its postmaster was stopped by a signal
	Unsynced   bool // what a former daemon noted may not outlast a power loss yet
	Local      Local
	End        model.Position // of the log, as far as it is flushed
	Parent     model.TimelineSwitch
	PrimaryEnd model.LSN
	Senders    []Sender
	Names      model.SyncRule // of a primary: the standbys and their number, as synchronous_standby_names has them
	Stopped    *Stopped
	Failed     string
	Detail     string
	Progress   uint64
	Version    string
	Pending    []string
	InPlace    bool
	Applied    uint64
	Refuses    bool
	Checkpoint model.Timeline
	Oldest     model.LSN // of a primary: it has its log from here on
	Archived   model.LSN
	Unarchived string
	Ends       model.LSN // of one that was rewound and is not consistent yet: it has no log from here on
	Restores   bool      // of a standby: an archive may have what its leader has let go of

	HoldsVacuum    string // of a leader: the slot that keeps VACUUM from removing old rows
	Paused         bool   // of a standby: its replay
	SortsOtherwise bool
}

// Doing is what an agent knows about its instance beyond the last look.
type Doing struct {
	Step      *Step  // under way; nil: none
	Problem   string // what the last step failed with
	Lost      string // why only a fresh copy helps, if a step found that out
	Restarted uint64 // as last reported
}

// Describe is the report about an instance, but for what is sent with the age that it has by then.
func Describe(v InstanceView, seen Observed, d Doing) Report {
	l := v.Leadership
	r := Report{
		Instance: v.Self.Name, Incarnation: v.Self.Incarnation, SystemID: seen.Local.SystemID, State: seen.State, Detail: seen.Detail,
		Failed: seen.Failed, Primary: seen.Primary, Open: seen.Open, Epoch: l.Epoch, End: seen.End, Replayed: seen.Replayed,
		Parent: seen.Parent, PrimaryEnd: seen.PrimaryEnd, Progress: seen.Progress, Version: seen.Version,
		StoppedAt: seen.Stopped, Senders: seen.Senders, Promoted: seen.Promoted, Confirmed: seen.Confirmed,
		Promised: max(seen.Local.Promise, ruleEpoch(seen.Local)), Waiting: seen.Waiting, Pending: seen.Pending, InPlace: seen.InPlace, Applied: seen.Applied, Refuses: seen.Refuses,
		Unasked: seen.Unasked, DiskFull: seen.DiskFull, Frozen: seen.Frozen, Mute: seen.Mute, StoreAge: v.StoreAge,
		Restarted: seen.Local.Restarted, IncarnationLost: IncarnationLost(v, seen, d.Lost), Listed: seen.Local.Listed, Unguarded: v.Unguarded(),
		Archived: seen.Archived, Unarchived: seen.Unarchived, HoldsVacuum: seen.HoldsVacuum, Paused: seen.Paused, SortsOtherwise: seen.SortsOtherwise,
		Guarded: seen.Guard != nil && (seen.Guard.Required || seen.Guard.Trouble == ""), Leased: v.Lease > LeaseLead, Armed: seen.Guard != nil && seen.Guard.Armed && seen.Guard.Trouble == "",
	}
	r.Ahead = ruleAhead(&l, &seen)
	acked := seen.Waiting <= CommitWaits && (l.EffectiveRule().Acks == 0 || v.Unacked <= AnswerWaits)
	r.CutOff = r.Primary && r.Open && v.StoreAge > StoreWaits && !acked
	if g := seen.Guard; r.Unguarded != "" && g.Required && g.Silent > RequiredGuard && r.Failed == "" {
		r.Failed = "it may not lead without a guard: " + g.Trouble
	}
	if c, written := seen.Confirmed, seen.Local.Rule; c != nil && written != nil && (RuleMark{Epoch: c.Epoch, Version: c.Version}).Older(*written) {
		r.Confirmed = nil // other names are in force by now
	}
	if v.Server.Busy != "" {
		r.Restarted = d.Restarted // until what was seen is what came of the restart
	}
	if l.Phase == model.Unknown && !seen.Primary && !seen.Position.Known() {
		r.End = model.Position{} // it still replays, and who is to lead depends on what it has in the end
	}
	if seen.Receiver != "" {
		r.Upstream = seen.Receiver
	}
	if seen.Local.Promise > 0 && (seen.Receiver == "" || planted.PromiseWithReceiver.On()) && seen.Upstream == "" && !seen.Primary {
		foreign := !seen.Local.Ordered(&v.Leadership, seen.Position.Timeline)
		r.Promise = &Promise{Epoch: seen.Local.Promise, Position: seen.Position, Foreign: foreign}
	}
	if seen.Unsynced {
		r.Promise, r.Confirmed, r.Promoted = nil, nil, nil
	}
	switch step := d.Step; {
	case step != nil && (step.Do == Initialize || step.Do == CopyData || step.Do == Rewind):
		r.State = Making
		if r.Detail == "" {
			r.Detail = string(step.Do) + ": " + step.Why
		}
	case step != nil && step.Do == Start:
		if !step.Standby {
			r.State = Starting // members could not connect before the step's end
		} else {
			r.explain(d.Problem)
		}
	case l.Phase == model.Unknown && seen.State == Down && seen.Local.halfRewound():
		r.State, r.Detail = Making, "its rewind was interrupted, and goes on or gives way to a copy when somebody leads"
	default:
		r.explain(d.Problem)
	}
	if seen.State == Down && seen.Crashed && !restarting(v, d) && r.Failed == "" {
		r.Failed = "its Postgres is gone"
	}
	return r
}

// restarting says whether a step has the server down for a moment, or had it when it was looked at: it is
// noted as started all the while.
func restarting(v InstanceView, d Doing) bool {
	if d.Step == nil {
		return v.Server.Busy != "" // the step ended after the look
	}
	return d.Step.Do == Start || d.Step.Do == Detach || d.Step.Do == Follow
}

// explain says what a step failed with; a server that is down because of it has failed.
func (r *Report) explain(problem string) {
	if problem == "" {
		return
	}
	r.Detail = problem
	if r.State == Down && r.Failed == "" {
		r.Failed = problem
	}
}

// ruleEpoch is the epoch under which the instance last led; 0 for never.
func ruleEpoch(l Local) model.Epoch {
	if l.Rule == nil {
		return 0
	}
	return l.Rule.Epoch
}

// IncarnationLost says why a life cannot go on, or ""; found is what a step found out.
func IncarnationLost(v InstanceView, seen Observed, found string) string {
	switch {
	case found != "":
		return found
	case seen.Directory == NoDirectory && seen.Trouble == "" && Trouble(v.Leadership, v.Self.Incarnation) != "":
		return Trouble(v.Leadership, v.Self.Incarnation)
	case seen.Trouble != "":
		return seen.Trouble
	case seen.Local.SystemID != "" && v.Leadership.SystemID != "" && seen.Local.SystemID != v.Leadership.SystemID:
		return "its data has the system identifier " + seen.Local.SystemID + ", the cluster " + v.Leadership.SystemID
	case Unfinished(v.Leadership, seen.Local) != "":
		return Unfinished(v.Leadership, seen.Local)
	}
	seen.Delayed = v.Server.Delayed
	if ends, old := tooOld(seen, v.Source); old {
		return fmt.Sprintf("its log ends at %s, and the leader has its own only from %s on", ends, v.Source.Oldest)
	}
	if v.Source != nil && v.Source.Incarnation == v.Leadership.Primary && seen.AtEnd && seen.Upstream == "" && !seen.Primary && seen.State == Running {
		local, own := seen.Local, v.Disowned()
		local.Mark, local.Ahead = own.Mark, own.Ahead
		switch fit, why := Fitting(&v.Leadership, local, seen.Server, *v.Source); {
		case fit == Beyond && !planted.HistoriesOfNobody.On():
			return why
		case fit == Diverged && givenUp(&v.Leadership, seen.Timeline):
			return "it may have the only copy of commits that an operator gave up; its data is kept, and not rewound"
		}
	}
	return ""
}

// givenUp says whether the leaders' history left a timeline when an operator accepted that commits on it are lost.
func givenUp(l *model.Leadership, t model.Timeline) bool {
	return slices.ContainsFunc(l.History, func(r model.TimelineRecord) bool {
		restored := r.State == model.TimelineForeign && r.Parent != t                                    // on its parent its leader went on
		return t < r.Timeline && (restored || strings.HasPrefix(r.Reason, model.ReasonDataLossAccepted)) // perhaps before its parent: somebody promoted by hand
	})
}

// tooOld says whether the leader has let go of log that an instance, which receives nothing, would need
// to follow it, and where its own ends.
func tooOld(seen Observed, source *Source) (ends model.LSN, old bool) {
	switch {
	case source == nil:
		return 0, false
	case seen.Ends > 0: // it takes no sessions, and restores nothing
		return seen.Ends, seen.Ends < source.Oldest
	}
	ends = seen.Replayed
	if seen.Delayed { // it has received more
		ends = max(ends, seen.Position.LSN)
	}
	return ends, seen.State == Running && !seen.Primary && seen.AtEnd && seen.Receiver == "" && ends > 0 && ends < source.Oldest && !seen.Restores
}
