//go:build mutations

package main

import "github.com/pgctl/pgctl/internal/planted"

// shallow are bugs that the first few hundred walks find.
var shallow = []planted.Bug{
	planted.HistoriesOfFormerLeaders, planted.HistoriesOfNobody, planted.TimelineByPostgres, planted.OrderByPosition,
	planted.JoinerByPosition, planted.IncarnationKept, planted.StrayOpen, planted.StrayRecruited, planted.PromiseWithReceiver,
	planted.ChosenBeforeCaughtUp, planted.RecruitHalfRewound, planted.OneRecruitTooFew, planted.OpensBeforeSteady,
	planted.OlderSessionsLeft, planted.SteadyUnproven, planted.AcksLoweredSilently, planted.ChosenBeforeStop,
	planted.CrashedOpens, planted.ShrunkBeforeStore, planted.NextRuleIgnored, planted.ConfirmedUnprobed,
	planted.NamesNotDurable, planted.DeposedStaysDown, planted.FailedPromotionRepeats,
	planted.ClosedLeaderVetoes, planted.PromiseWaitsForReplay, planted.HungLeaderVetoed, planted.RewindingIsDeposed,
	planted.IdleIsSilent, planted.OwnPauseIsSilence, planted.SilenceUnasked, planted.PromisedBeforeStop,
}
