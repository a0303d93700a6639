package explore

import (
	"fmt"
	"strings"
)

// step labels a transition. The meaning of the operands depends on the kind; see stepFormats.
type step struct {
	kind    stepKind
	a, b, c uint8
}

type stepKind uint8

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

// stepFormats holds the trace line of each kind. The arguments are [1] a as a node, [2] b as a number, [3] b
// as a node, [4] c as a number and [5] a as a set of incarnations. Replay matches saved traces against these
// lines.
var stepFormats = [numStepKinds]string{
	stepInit:               "initial state",
	stepCommit:             "%[1]s: a client commits at %[2]d",
	stepCheckpointerReload: "%[1]s: checkpointer reloads synchronous_standby_names",
	stepSenderReload:       "%[1]s: WAL sender for %[3]s reloads synchronous_standby_names",
	stepConnect:            "%[1]s: WAL receiver connects to %[3]s",
	stepReceive:            "%[1]s: receives record %[2]d",
	stepFlush:              "%[1]s: flushes WAL",
	stepReply:              "%[1]s: reads flush position %[4]d from %[3]s",
	stepSenderExit:         "%[1]s: WAL sender for %[3]s exits",
	stepReplayDone:         "%[1]s: finishes WAL replay",
	stepStartStandby:       "%[1]s: starts as a standby, closed, without upstream",
	stepStartPrimary:       "%[1]s: starts as a primary, closed",
	stepStop:               "%[1]s: stops",
	stepDetach:             "%[1]s: detaches from its upstream",
	stepTerminateReceiver:  "%[1]s: terminates its WAL receiver",
	stepPromise:            "%[1]s: records a promise",
	stepFollow:             "%[1]s: follows %[3]s in epoch %[4]d",
	stepCatchUp:            "%[1]s: catches up from %[3]s",
	stepFollowTarget:       "%[1]s: follows %[3]s, the switchover target of epoch %[4]d",
	stepBeginRewind:        "%[1]s: starts a rewind from %[3]s",
	stepFinishRewind:       "%[1]s: finishes the rewind",
	stepClone:              "%[1]s: is cloned from %[3]s",
	stepDiscardData:        "%[1]s: discards its data directory",
	stepPromote:            "%[1]s: is promoted, closed, to timeline %[2]d",
	stepBeginConfirm:       "%[1]s: starts confirming rule %[2]d",
	stepBlockCommits:       "%[1]s: blocks commits",
	stepWriteNames:         "%[1]s: sets synchronous_standby_names",
	stepProbe:              "%[1]s: flushes a probe",
	stepTerminateSender:    "%[1]s: terminates the stale WAL sender for %[3]s",
	stepVerifyRule:         "%[1]s: has verified rule %[2]d",
	stepOpen:               "%[1]s: opens",
	stepOpenPromoted:       "%[1]s: opens with its first rule",
	stepCancelWait:         "%[1]s: an old session's commit wait is canceled and reports success",
	stepRecruit:            "store: primary suspected; recruiting",
	stepResume:             "store: %[1]s resumes as primary",
	stepChoose:             "store: %[1]s is chosen",
	stepSteady:             "store: %[1]s is steady",
	stepRetryElection:      "store: promotion failed; recruiting again",
	stepSwitchover:         "store: switchover to %[1]s requested",
	stepManualFailover:     "store: failover to %[1]s requested",
	stepLossyFailover:      "store: failover to %[1]s requested, allowing data loss",
	stepTakeOver:           "store: old primary stopped and %[1]s has all its WAL",
	stepShutdownReported:   "store: old primary stopped",
	stepShutdownTimeout:    "store: old primary did not stop in time",
	stepCancelPlan:         "store: switchover or failover request canceled",
	stepProposeRule:        "store: next rule is %[2]d of %[5]v",
	stepConfirmRule:        "store: the rule of %[1]s is confirmed",
	stepMarkLost:           "store: incarnation of %[1]s marked lost",
	stepNewIncarnation:     "store: %[1]s gets a new incarnation",
	stepRecordHistory:      "store: timeline history recorded",
	stepCrash:              "%[1]s: power loss",
	stepLoseDisk:           "%[1]s: disk lost",
	stepDisconnect:         "%[1]s: connection to %[3]s becomes half-open",
	stepExternalPromote:    "%[1]s: is promoted externally",
}

// text formats the step as a line of a trace.
func (t step) text() string {
	name := func(i uint8) string { return string(rune('a' + i)) }
	if !strings.Contains(stepFormats[t.kind], "%") {
		return stepFormats[t.kind]
	}
	return fmt.Sprintf(stepFormats[t.kind], name(t.a), t.b, name(t.b), t.c, incarnations(t.a).list())
}
