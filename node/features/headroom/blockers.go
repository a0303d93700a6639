package headroom

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/postgres/session"
)

// reportBlockers only warns, since the trouble is the application's own, and would follow it to another primary. The
// messages name the blocker, because events have no reason.
func reportBlockers(h *health.Check, i *model.Instance, all model.Blockers) {
	queue := all.Queue
	if queue.Waiting > 0 {
		waiting := fmt.Sprintf("%d sessions wait", queue.Waiting)
		if queue.Waiting == 1 {
			waiting = "1 session waits"
		}

		p := blockerProblem(codeSessionsBlocked, i, queue.Blocker)
		p.Message = fmt.Sprintf("%s for locks on %s behind %s", waiting, i.Name, describeBlocker(queue.Blocker))
		p.Reason = "the queue has lasted over " + model.FormatDuration(queue.Lasted) + "; pgctl top " + i.Name + " shows it"
		h.Add(p)
	}

	if all.Oldest.PID != 0 {
		p := blockerProblem(codeTransactionLong, i, all.Oldest)
		p.Message = "a transaction on " + i.Name + " has been open for hours: " + describeBlocker(all.Oldest)
		p.Reason = "it keeps its locks, and can keep VACUUM from removing dead rows"
		h.Add(p)
	}
}

// blockerProblem returns a warning with the remedy for b.
func blockerProblem(code model.ProblemCode, i *model.Instance, b model.Blocker) api.Problem {
	p := api.Problem{Code: code, Level: api.LevelWarning, Instance: i.Name, Host: i.Host, Concern: api.ConcernOther}
	switch b.Kind {
	case model.BlockerSession:
		p.Hint = "have its owner finish the transaction, or end that session, which rolls it back"
		p.Command = terminate(i, "--pid", strconv.Itoa(b.PID))
	case model.BlockerPrepared:
		p.Hint = "have its coordinator finish it, or roll it back if no other participant has committed"
		p.Command = psql(i.Cluster, b.Database, "ROLLBACK PREPARED "+session.Literal(b.GID))
	case model.BlockerReplay:
		p.Hint = "end the transaction that has locked the table on the primary; see pgctl top " + i.Cluster
	default:
		p.Hint = "wait for that process; pgctl top " + i.Name + " shows what it does"
	}
	return p
}

func describeBlocker(b model.Blocker) string {
	name := "PID " + strconv.Itoa(b.PID)
	switch b.Kind {
	case model.BlockerReplay:
		return "the replay of a transaction of the primary"
	case model.BlockerPrepared:
		name = "prepared transaction " + session.Literal(b.GID)
	}

	var facts []string
	if b.Role != "" {
		facts = append(facts, "role "+b.Role)
	}
	if b.Database != "" {
		facts = append(facts, "database "+b.Database)
	}
	if b.State != "" {
		facts = append(facts, b.State)
	}
	if b.Age > 0 {
		facts = append(facts, "open for over "+model.FormatDuration(b.Age))
	}
	return untrusted.Line(name + " (" + strings.Join(facts, ", ") + ")")
}
