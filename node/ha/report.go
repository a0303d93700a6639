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
func Describe(v InstanceView, obs Observed, d Doing) Report {
	l := v.Leadership
	r := Report{
		Instance: v.Self.Name, Incarnation: v.Self.Incarnation, SystemID: obs.Local.SystemID, State: obs.State, Detail: obs.Detail,
		Failed: obs.Failed, Primary: obs.Primary, Open: obs.Open, Epoch: l.Epoch, End: obs.End, Replayed: obs.Replayed,
		Parent: obs.Parent, PrimaryEnd: obs.PrimaryEnd, Progress: obs.Progress, Version: obs.Version,
		StoppedAt: obs.Stopped, Senders: obs.Senders, Promoted: obs.Promoted, Confirmed: obs.Confirmed,
		Promised: max(obs.Local.Promise, ruleEpoch(obs.Local)), Waiting: obs.Waiting, Pending: obs.Pending, InPlace: obs.InPlace, Applied: obs.Applied, Refuses: obs.Refuses,
		Unasked: obs.Unasked, DiskFull: obs.DiskFull, Frozen: obs.Frozen, Mute: obs.Mute, StoreAge: v.StoreAge,
		Restarted: obs.Local.Restarted, IncarnationLost: IncarnationLost(v, obs, d.Lost), Listed: obs.Local.Listed, Unguarded: v.Unguarded(),
		Archived: obs.Archived, Unarchived: obs.Unarchived, HoldsVacuum: obs.HoldsVacuum, Paused: obs.Paused, SortsOtherwise: obs.SortsOtherwise,
		Guarded: obs.Guard != nil && (obs.Guard.Required || obs.Guard.Trouble == ""), Leased: v.Lease > LeaseStopMargin, Armed: obs.Guard != nil && obs.Guard.Armed && obs.Guard.Trouble == "",
	}
	r.Ahead = newerRule(&l, &obs)
	acked := obs.Waiting <= CutOffCommitWait && (l.EffectiveRule().Acks == 0 || v.Unacked <= CutOffReplyAge)
	r.CutOff = r.Primary && r.Open && v.StoreAge > CutOffStoreAge && !acked
	if g := obs.Guard; r.Unguarded != "" && g.Required && g.Silent > GuardTimeout && r.Failed == "" {
		r.Failed = "it may not lead without a guard: " + g.Trouble
	}
	if c, written := obs.Confirmed, obs.Local.Rule; c != nil && written != nil && (RuleMark{Epoch: c.Epoch, Version: c.Version}).Older(*written) {
		r.Confirmed = nil // other names are in force by now
	}
	if v.Server.Busy != "" {
		r.Restarted = d.Restarted // until what was seen is what came of the restart
	}
	if l.Phase == model.Unknown && !obs.Primary && !obs.Position.Known() {
		r.End = model.Position{} // it still replays, and who is to lead depends on what it has in the end
	}
	if obs.Receiver != "" {
		r.Upstream = obs.Receiver
	}
	if obs.Local.Promise > 0 && (obs.Receiver == "" || planted.PromiseWithReceiver.On()) && obs.Upstream == "" && !obs.Primary {
		foreign := !obs.Local.Ordered(&v.Leadership, obs.Position.Timeline)
		r.Promise = &Promise{Epoch: obs.Local.Promise, Position: obs.Position, Foreign: foreign}
	}
	if obs.Unsynced {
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
			r.setError(d.Problem)
		}
	case l.Phase == model.Unknown && obs.State == Down && obs.Local.halfRewound():
		r.State, r.Detail = Making, "its rewind was interrupted, and goes on or gives way to a copy when somebody leads"
	default:
		r.setError(d.Problem)
	}
	if obs.State == Down && obs.Crashed && !restarting(v, d) && r.Failed == "" {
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

// setError says what a step failed with; a server that is down because of it has failed.
func (r *Report) setError(problem string) {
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
func IncarnationLost(v InstanceView, obs Observed, found string) string {
	switch {
	case found != "":
		return found
	case obs.Directory == NoDirectory && obs.Trouble == "" && missingDataReason(v.Leadership, v.Self.Incarnation) != "":
		return missingDataReason(v.Leadership, v.Self.Incarnation)
	case obs.Trouble != "":
		return obs.Trouble
	case obs.Local.SystemID != "" && v.Leadership.SystemID != "" && obs.Local.SystemID != v.Leadership.SystemID:
		return "its data has the system identifier " + obs.Local.SystemID + ", the cluster " + v.Leadership.SystemID
	case UnfinishedRewind(v.Leadership, obs.Local) != "":
		return UnfinishedRewind(v.Leadership, obs.Local)
	}
	obs.Delayed = v.Server.Delayed
	if ends, old := needsRemovedWAL(obs, v.Source); old {
		return fmt.Sprintf("its log ends at %s, and the leader has its own only from %s on", ends, v.Source.Oldest)
	}
	if v.Source != nil && v.Source.Incarnation == v.Leadership.Primary && obs.AtEnd && obs.Upstream == "" && !obs.Primary && obs.State == Running {
		local, own := obs.Local, v.Disowned()
		local.Mark, local.Ahead = own.Mark, own.Ahead
		switch divergence, reason := Fitting(&v.Leadership, local, obs.Server, *v.Source); {
		case divergence == Beyond && !planted.HistoriesOfNobody.On():
			return reason
		case divergence == Diverged && dataLossAccepted(&v.Leadership, obs.Timeline):
			return "it may have the only copy of commits that an operator gave up; its data is kept, and not rewound"
		}
	}
	return ""
}

// dataLossAccepted says whether the leaders' history left a timeline when an operator accepted that commits on it are lost.
func dataLossAccepted(l *model.Leadership, t model.Timeline) bool {
	return slices.ContainsFunc(l.History, func(r model.TimelineRecord) bool {
		restored := r.State == model.TimelineForeign && r.Parent != t                                    // on its parent its leader went on
		return t < r.Timeline && (restored || strings.HasPrefix(r.Reason, model.ReasonDataLossAccepted)) // perhaps before its parent: somebody promoted by hand
	})
}

// needsRemovedWAL says whether the leader has let go of log that an instance, which receives nothing, would need
// to follow it, and where its own ends.
func needsRemovedWAL(obs Observed, source *Source) (ends model.LSN, old bool) {
	switch {
	case source == nil:
		return 0, false
	case obs.Ends > 0: // it takes no sessions, and restores nothing
		return obs.Ends, obs.Ends < source.Oldest
	}
	ends = obs.Replayed
	if obs.Delayed { // it has received more
		ends = max(ends, obs.Position.LSN)
	}
	return ends, obs.State == Running && !obs.Primary && obs.AtEnd && obs.Receiver == "" && ends > 0 && ends < source.Oldest && !obs.Restores
}
