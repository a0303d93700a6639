//go:build mutations

package main

import "github.com/pgctl/pgctl/node/ha/sim/mutation"

// quickMutations are caught within a few hundred walks, so -quick falls back to walks if their history is stale.
var quickMutations = []mutation.ID{
	mutation.StandbySkipsHistoryCheck, mutation.NoHistoryCheck, mutation.TimelineByPostgres, mutation.RankByLSN,
	mutation.JoinByLSN, mutation.IncarnationKept, mutation.ExternalPrimaryCommits, mutation.ExternalPrimaryRecruited,
	mutation.PromiseWithReceiver, mutation.ElectBeforeCatchUp, mutation.RecruitHalfRewound, mutation.QuorumTooSmall,
	mutation.OpenBeforeSteady, mutation.CloseKeepsSessions, mutation.SteadyUnverified, mutation.SteadyWithFewerAcks,
	mutation.ElectBeforeStop, mutation.OpenAfterCrash, mutation.ShrinkBeforeCommit, mutation.NextRuleIgnored,
	mutation.ConfirmWithoutProbe, mutation.SyncNamesNotDurable, mutation.OldPrimaryStaysDown,
	mutation.FailedPromotionRepeats, mutation.ClosedPrimaryKept, mutation.PromiseWaitsForReplay,
	mutation.HungPrimaryKept, mutation.AbortDuringRewind, mutation.ProbeWritesNoWAL,
	mutation.SilenceAloneDecides, mutation.PromiseBeforeStop,
}
