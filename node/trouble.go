package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// failureStreak is a step that fails again and again. It becomes an event when it has failed a few times, since
// many steps wait for somebody else for a moment; not once for each attempt, and again only when the
// reason is another one.
type failureStreak struct {
	action   ha.Action
	count    int
	reported []string // reasons, without their numbers: process ids and times of day differ each time
}

const (
	failuresBeforeEvent = 3 // failures in a row; they are a second apart
	maxReportedReasons  = 8 // reasons told of one trouble
)

// actionPhrases say for people what an instance cannot do.
var actionPhrases = map[ha.Action]string{
	ha.Initialize: "make its data directory", ha.CopyData: "copy the leader's data", ha.Start: "start", ha.Stop: "stop",
	ha.Detach: "leave its former leader", ha.PromiseTo: "pledge", ha.Follow: "follow the leader", ha.Rewind: "be rewound",
	ha.Promote: "be promoted", ha.MakeSlots: "make its members' slots", ha.Confirm: "prove its rule", ha.Open: "open for clients",
	ha.Close: "close for clients", ha.Restart: "restart", ha.Checkpoint: "make a checkpoint",
}

// add notes another failure of a step, and says whether it is to be told.
func (t *failureStreak) add(action ha.Action, err error) bool {
	if t.action != action {
		*t = failureStreak{action: action}
	}
	t.count++
	reason := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, err.Error())
	if t.count < failuresBeforeEvent || len(t.reported) == maxReportedReasons || slices.Contains(t.reported, reason) {
		return false
	}
	t.reported = append(t.reported, reason)
	return true
}

// recordFailure notes that a step failed.
func (a *agent) recordFailure(action ha.Action, err error) {
	if errors.Is(err, context.Canceled) || !a.failures.add(action, err) {
		return
	}
	severity := model.SeverityWarning
	if action == ha.Start || action == ha.Initialize {
		severity = model.SeverityError
	}
	a.recordEvent(severity, "step.failed", "%s cannot %s, which is tried again and again: %v", a.self.Name, actionPhrases[action], err)
}

// recordSuccess notes that a step was carried out. A start is only when its server was seen to run.
func (a *agent) recordSuccess(action ha.Action) {
	if a.failures.action != action {
		return
	}
	if len(a.failures.reported) > 0 {
		a.recordEvent(model.SeverityInfo, "step.succeeded", "%s could %s after %d failures", a.self.Name, actionPhrases[action], a.failures.count)
	}
	a.failures = failureStreak{}
}

// reportLoss makes an event of it when the life's data cannot be gone on with, once.
func (a *agent) reportLoss(reason string) {
	if reason != "" && !a.lossReported {
		a.recordEvent(model.SeverityError, "data.refused", "%s cannot go on with the data of its life %s: %s", a.self.Name, a.self.Incarnation, reason)
	}
	a.lossReported = reason != ""
}

// recordEvent records an event about the instance beside the loop: the store may take its time.
func (a *agent) recordEvent(severity model.Severity, kind, format string, args ...any) {
	e := model.Event{
		Severity: severity, Cluster: a.self.Cluster, Instance: a.self.Name, Host: a.self.Host, Kind: kind, Message: fmt.Sprintf(format, args...),
	}
	a.background.Go(func() { a.node.Note(e) })
}
