package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// failureStreak counts consecutive failures of one action. Steps often fail briefly while they wait for
// another host, so only repeated failures become events, one per distinct reason.
type failureStreak struct {
	action   ha.Action
	count    int
	reported []string // error messages without digits, since PIDs and timestamps vary
}

const (
	failuresBeforeEvent = 3 // attempts are stepRetryDelay apart
	maxReportedReasons  = 8 // per streak
)

// actionPhrases completes "failed to ..." in event messages.
var actionPhrases = map[ha.Action]string{
	ha.Initialize:     "initialize its data directory",
	ha.Clone:          "clone the primary",
	ha.Start:          "start",
	ha.Stop:           "stop",
	ha.Detach:         "detach from the former primary",
	ha.ScanWAL:        "find the end of its WAL",
	ha.RecordPromise:  "record its election promise",
	ha.Follow:         "follow the primary",
	ha.Rewind:         "rewind",
	ha.Promote:        "promote",
	ha.ReconcileSlots: "create replication slots",
	ha.Confirm:        "confirm the sync rule",
	ha.Open:           "open for client connections",
	ha.Close:          "close for client connections",
	ha.Restart:        "restart",
	ha.Checkpoint:     "run a checkpoint",
}

// add counts a failure and reports whether it should be recorded as an event.
func (s *failureStreak) add(action ha.Action, err error) bool {
	if s.action != action {
		*s = failureStreak{action: action}
	}
	s.count++
	reason := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, err.Error())
	if s.count < failuresBeforeEvent || len(s.reported) == maxReportedReasons || slices.Contains(s.reported, reason) {
		return false
	}
	s.reported = append(s.reported, reason)
	return true
}

// recordFailure counts a failed step and records an event if the failure persists.
func (a *agent) recordFailure(action ha.Action, err error) {
	if errors.Is(err, context.Canceled) || !a.failures.add(action, err) {
		return
	}

	severity := model.SeverityWarning
	if action == ha.Start || action == ha.Initialize {
		severity = model.SeverityError
	}
	a.recordEvent(severity, model.EventStepFailed, "%s failed to %s and will keep retrying: %v",
		a.self.Name, actionPhrases[action], err)
}

// recordSuccess ends the failure streak of action, with an event if the streak was reported.
func (a *agent) recordSuccess(action ha.Action) {
	if a.failures.action != action {
		return
	}
	if len(a.failures.reported) > 0 {
		a.recordEvent(model.SeverityInfo, model.EventStepSucceeded, "%s was able to %s after %d failed attempts",
			a.self.Name, actionPhrases[action], a.failures.count)
	}
	a.failures = failureStreak{}
}

// reportLoss records one event when the incarnation's data becomes unusable. An empty reason means it is
// usable.
func (a *agent) reportLoss(reason string) {
	if reason != "" && !a.lossReported {
		a.recordEvent(model.SeverityError, model.EventDataRefused, "%s cannot use the data directory of incarnation %s: %s",
			a.self.Name, a.self.Incarnation, reason)
	}
	a.lossReported = reason != ""
}

// recordEvent records an event about the instance in the background, because the store may block.
func (a *agent) recordEvent(severity model.Severity, kind model.EventKind, format string, args ...any) {
	e := model.Event{
		Severity: severity,
		Cluster:  a.self.Cluster,
		Instance: a.self.Name,
		Host:     a.self.Host,
		Kind:     kind,
		Message:  fmt.Sprintf(format, args...),
	}
	a.background.Go(func() {
		defer panics.ToLog(a.log, "event")
		a.node.RecordEvent(e)
	})
}
