package incidents

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/slots"
)

// actions returns what pgctl did.
func (a *account) actions() (all []string) {
	if len(a.promotions) > 0 && !a.related.has(model.EventPrimarySteady) {
		all = append(all, "promoted "+a.successor)
	}
	for _, e := range a.related {
		text := a.repairOf(e)
		if !e.At.After(a.to.Add(reportDelay)) {
			text = cmp.Or(a.responseOf(e), text)
		}
		if text != "" && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}

	if a.successor != a.former && a.formerHasRejoined() {
		all = append(all, "brought "+a.former+" back as a standby")
	}
	return all
}

// formerHasRejoined reports whether the former primary streams now, or has entered the sync rule.
func (a *account) formerHasRejoined() bool {
	streams := func(l api.LiveStatus) bool { return l.Instance == a.former && l.Current().Streaming }
	isWaitedFor := func(e model.Event) bool { return slices.Contains(e.Details.Standbys, a.former) }
	return (a.latest && slices.ContainsFunc(a.live, streams)) ||
		slices.ContainsFunc(a.related.of(model.EventRuleConfirmed), isWaitedFor)
}

// responseOf words an event from the time of the incident as an action, or returns "".
func (a *account) responseOf(e model.Event) string {
	switch e.Kind {
	case model.EventPrimaryFailed:
		return "started an election"
	case model.EventSwitchoverPrepared:
		return "asked " + a.former + " to shut down"
	case model.EventPromotionFailed:
		return "gave up a promotion of " + e.Instance
	case model.EventPrimarySteady:
		return "promoted " + e.Instance + " on " + e.Host
	case model.EventComparisonStarted:
		return "compared " + e.Instance + " with the other copies"
	case model.EventPrimaryResumed:
		if e.Details.Comparison != nil {
			return "started " + e.Instance + " again"
		}
		return "kept " + e.Instance + " as the primary, since it was healthy"
	case model.EventInstanceCrashed, model.EventMemoryExhausted:
		return "restarted " + e.Instance
	case model.EventInstanceRestart:
		if a.isRestartOfPrimary(e) {
			return "restarted " + e.Instance + " in place"
		}
	case model.EventStandbyRemoved:
		if e.Severity != model.SeverityInfo { // otherwise it was leaving
			return "stopped waiting for standby " + e.Instance
		}
	case model.EventReplayResumed:
		return "resumed WAL replay on " + e.Instance
	case model.EventDiskWriters:
		return "terminated sessions that kept writing"
	case model.EventDiskFull:
		if a.isFaultOfPrimary(e) {
			return "refused writes on " + e.Instance + " while its disk was full"
		}
	}
	return ""
}

// repairOf is like responseOf for what is done about the former primary afterwards.
func (a *account) repairOf(e model.Event) string {
	if e.Instance != a.former {
		return ""
	}
	switch e.Kind {
	case model.EventGuardKilled:
		return "killed " + e.Instance + " when its lease had expired"
	case model.EventInstanceReplaced:
		return "began to copy " + e.Instance + " again"
	case model.EventInstanceRetired:
		return "replaced " + e.Instance + " with an instance on another host"
	}
	return ""
}

// tasks returns what is left to do. The problems of the present count only for the latest incident.
func (a *account) tasks() (all []string) {
	for _, p := range a.status.Problems {
		if p.Level == api.LevelWarning { // no incident has caused it
			continue
		}
		remains := a.ongoing || p.Instance == a.former || p.Concern == api.ConcernRedundancy || a.isLostSlot(p)
		if (!a.latest || !remains) && !a.holdsMissingCommits(p.Instance) {
			continue
		}

		text := p.Message + ": " + cmp.Or(p.Hint, "see pgctl explain "+string(p.Code))
		if p.Command != "" {
			text += "; run: " + p.Command
		}
		all = append(all, text)
	}

	thenDelete := ", then delete it; see pgctl cluster leftover list " + a.status.Name
	for _, l := range a.live {
		forksHere := func(r model.TimelineRecord) bool { return r.Switch == l.DivergedWAL.From }
		if l.DivergedWAL != nil && slices.ContainsFunc(a.promotions, forksHere) {
			all = append(all, "examine the WAL that only "+l.Instance+" had"+thenDelete)
		}
	}

	ofFormer := func(e model.Event) bool { return e.Instance == a.former }
	kept := a.related.of(model.EventInstanceKept).where(ofFormer)
	if len(kept) > 0 && !a.events.between(kept.last().At, a.now).where(ofFormer).has(model.EventLeftoverDismissed) {
		all = append(all, "check that you do not need the old data of "+a.former+thenDelete)
	}
	return all
}

func (a *account) isLostSlot(p api.Problem) bool {
	return len(a.promotions) > 0 && (p.Code == slots.CodeSlotLost || p.Code == slots.CodeSlotGap)
}
