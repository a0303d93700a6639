package explore

import (
	"fmt"
	"strings"
)

// step is what happened between two states: what, and to whom.
type step struct {
	kind    stepKind
	a, b, c uint8
}

// stepKind is a kind of step.
type stepKind uint8

// The steps.
const (
	stepInit stepKind = iota
	stepCommit
	stepCheckpointerReload
	stepSenderReload
	stepConnect
	stepReceive
	stepFlush
	stepReply
	stepSenderExit
	stepReplayDone
	stepStartStandby
	stepStartPrimary
	stepStop
	stepDetach
	stepTerminateReceiver
	stepPromise
	stepFollow
	stepCatchUp
	stepFollowTarget
	stepBeginRewind
	stepFinishRewind
	stepClone
	stepDiscardData
	stepPromote
	stepBeginConfirm
	stepBlockCommits
	stepWriteNames
	stepProbe
	stepTerminateSender
	stepVerifyRule
	stepOpen
	stepOpenPromoted
	stepCancelWait
	stepRecruit
	stepResume
	stepChoose
	stepSteady
	stepRetryElection
	stepSwitchover
	stepManualFailover
	stepLossyFailover
	stepTakeOver
	stepShutdownReported
	stepShutdownTimeout
	stepCancelPlan
	stepProposeRule
	stepConfirmRule
	stepMarkLost
	stepNewIncarnation
	stepRecordHistory
	stepCrash
	stepLoseDisk
	stepDisconnect
	stepExternalPromote
	numStepKinds
)

// stepFormats say it; the arguments are names of nodes, or numbers where the text has %d.
var stepFormats = [numStepKinds]string{
	stepInit:               "the cluster runs",
	stepCommit:             "%[1]s: a client commits at %[2]d",
	stepCheckpointerReload: "%[1]s: the checkpointer follows the new names",
	stepSenderReload:       "%[1]s: the WAL sender to %[3]s follows the new names",
	stepConnect:            "%[1]s: its receiver connects to %[3]s",
	stepReceive:            "%[1]s: receives %[2]d",
	stepFlush:              "%[1]s: flushes",
	stepReply:              "%[1]s: hears that %[3]s has flushed %[4]d",
	stepSenderExit:         "%[1]s: notices that the connection of %[3]s is gone",
	stepReplayDone:         "%[1]s: has read its log to the end",
	stepStartStandby:       "%[1]s: starts as a standby, closed, without upstream",
	stepStartPrimary:       "%[1]s: starts as a primary, closed",
	stepStop:               "%[1]s: is stopped",
	stepDetach:             "%[1]s: has no upstream configured any more",
	stepTerminateReceiver:  "%[1]s: its receiver is ended",
	stepPromise:            "%[1]s: pledges",
	stepFollow:             "%[1]s: compared, is to follow %[3]s in epoch %[4]d",
	stepCatchUp:            "%[1]s: compared, is to catch up from %[3]s",
	stepFollowTarget:       "%[1]s: follows %[3]s, which is to lead epoch %[4]d",
	stepBeginRewind:        "%[1]s: diverged, begins a rewind from %[3]s",
	stepFinishRewind:       "%[1]s: is rewound",
	stepClone:              "%[1]s: is copied from %[3]s",
	stepDiscardData:        "%[1]s: its directory cannot go on",
	stepPromote:            "%[1]s: is promoted, closed, to timeline %[2]d",
	stepBeginConfirm:       "%[1]s: is to confirm rule %[2]d",
	stepBlockCommits:       "%[1]s: sets names that nobody fulfils",
	stepWriteNames:         "%[1]s: sets the names of the rule",
	stepProbe:              "%[1]s: flushes a probe",
	stepTerminateSender:    "%[1]s: ends the WAL sender to %[3]s, which does not follow",
	stepVerifyRule:         "%[1]s: has proven rule %[2]d",
	stepOpen:               "%[1]s: opens",
	stepOpenPromoted:       "%[1]s: opens with the names of its first rule",
	stepCancelWait:         "%[1]s: an old session's wait is cancelled, its client told of success",
	stepRecruit:            "store: the leader is believed to have failed: recruiting",
	stepResume:             "store: %[1]s is well and resumes",
	stepChoose:             "store: %[1]s is chosen",
	stepSteady:             "store: %[1]s is steady",
	stepRetryElection:      "store: the promotion failed: recruiting again",
	stepSwitchover:         "store: a switchover to %[1]s",
	stepManualFailover:     "store: an operator orders a failover to %[1]s",
	stepLossyFailover:      "store: an operator accepts loss: %[1]s is to lead",
	stepTakeOver:           "store: the old leader has stopped, and %[1]s has all of its log",
	stepShutdownReported:   "store: the old leader has stopped",
	stepShutdownTimeout:    "store: the old leader did not stop in time",
	stepCancelPlan:         "store: the old leader fell silent, or the next one is gone: the order is forgotten",
	stepProposeRule:        "store: the rule is to be %[2]d of %[5]v",
	stepConfirmRule:        "store: the rule of %[1]s is confirmed",
	stepMarkLost:           "store: the life of %[1]s is lost",
	stepNewIncarnation:     "store: %[1]s gets a new life",
	stepRecordHistory:      "store: the history is completed",
	stepCrash:              "%[1]s: power loss",
	stepLoseDisk:           "%[1]s: its disk is lost",
	stepDisconnect:         "%[1]s: its connection to %[3]s breaks, unnoticed there",
	stepExternalPromote:    "%[1]s: somebody promotes it by hand",
}

// text is the step for people.
func (t step) text() string {
	name := func(i uint8) string { return string(rune('a' + i)) }
	if !strings.Contains(stepFormats[t.kind], "%") {
		return stepFormats[t.kind]
	}
	return fmt.Sprintf(stepFormats[t.kind], name(t.a), t.b, name(t.b), t.c, incarnations(t.a).list())
}
