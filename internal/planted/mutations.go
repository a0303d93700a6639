//go:build mutations

package planted

import "os"

// sown is at first the bug with which `make mutations` runs a test.
var sown = Bug(os.Getenv("PGCTL_PLANTED"))

// On says whether this is the bug that Sow chose.
func (b Bug) On() bool { return b == sown }

// Sow switches one bug on, or all off where it is empty. Not while anything runs that asks On.
func Sow(b Bug) { sown = b }

// All are the bugs, in the order of the design.
var All = []Bug{
	HistoriesOfFormerLeaders, HistoriesOfNobody, NameWithoutEpoch, TimelineByPostgres, OrderByPosition,
	OrderByTimeline, OrderByLateHistory, JoinerByPosition, IncarnationKept, StrayOpen, StrayRecruited, MemberTwice,

	PromiseWithReceiver, PromiseForgotten, PromiseUndone, PromiseFollowsOlder, PositionTooLow, RestoreCommandOn,
	ChosenBeforeCaughtUp, CatchUpUncompared, RecruitHalfRewound,

	OneRecruitTooFew, OpensBeforeSteady, OlderSessionsLeft, SteadyUnproven, AcksLoweredSilently,
	ResumedAfterChoice, ChosenBeforeStop, CrashedOpens, CrashedOpensAlone, WrittenIsFlushed,

	ResumingClearsJoint, ModesInOtherOrder, ShrunkBeforeStore, NextRuleIgnored, RulesEachForItself,
	NextRuleForgotten, ConfirmedUnprobed, ConfirmedByReturned, ConfirmedBeforeLoss, CheckpointerNotWaited,
	OlderVersionApplied, NamesNotDurable,

	GrantedByDeposed, GrantedWhileRecruiting, VouchForgotten, StrangerPromoted, LeaseFromReceipt,
	LeaseWithoutMargin, PromisedBeforeStop,

	NextRuleBlocks, DeposedStaysDown, FailedPromotionRepeats, ClosedLeaderVetoes, PromiseWaitsForReplay,
	HungLeaderVetoed, RewindingIsDeposed, IdleIsSilent, OwnPauseIsSilence, SilenceUnasked,
}
