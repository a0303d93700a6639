package health

import (
	"cmp"
	"fmt"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// checkMigration reports a subscriber that is not known to follow.
func (h *checker) checkMigration() {
	defer h.refer(runbookMigration, len(h.problems))
	c := h.Cluster
	if h.Base != nil && h.Base.Status.Migration.In(model.MigrationFailed) { // its data is outdated
		c = h.Base
	}
	m := c.Status.Migration
	if m == nil {
		return
	}

	from, to := c.MigrationSides()
	p := api.Problem{Level: api.LevelDegraded, Reason: m.Status.Problem, Concern: api.ConcernOther}
	switch {
	case m.In(model.MigrationCopying):
		p.Message = "the data of " + from + " is being copied to " + to
		p.Reason = cmp.Or(m.Status.Problem, m.Error, m.Status.Step)
	case m.In(model.MigrationFailed):
		p.Message = to + " does not follow " + from
		p.Reason = m.Error
		p.Hint = api.MigrationHint(c)
		p.NeedsOperator = true
		if !m.Reversed {
			p.Concern = api.ConcernSpec
		}
	case m.CutsOver():
		p.Message = "a cutover to " + to + " is in progress"
		p.Hint = "see pgctl operations " + c.Name
	case m.In(model.MigrationEnding):
		p.Message = "the slots and roles of the " + string(m.Kind) + " are being dropped"
	case m.Status.Problem != "":
		p.Message = to + " does not apply the changes of " + from
		p.Hint = api.MigrationHint(c)
	case !m.Status.Streaming:
		p.Message = to + " has not been seen to apply the changes of " + from + " yet"
		p.Hint = "wait a few seconds"
	default:
		return
	}

	h.add(p)
}

func (h *checker) migrationNotes() []string {
	c := h.Cluster
	m := h.Cluster.Status.Migration
	if model.IsFollower(c.Name) {
		return []string{"this is the other version in the online upgrade of " + model.BaseName(c.Name)}
	}
	if !m.In(model.MigrationFollowing) || !m.Status.Streaming {
		return nil
	}

	from, to := c.MigrationSides()
	next := "pgctl cutover " + c.Name + " moves the writes there"
	if m.Reversed && m.Kind == model.MigrationUpgrade {
		next = fmt.Sprintf("pgctl major-upgrade rollback %s returns to it, and discard deletes it", c.Name)
	} else if m.Reversed {
		next = fmt.Sprintf("pgctl cutover %s --back returns to it, and pgctl import %[1]s --finish lets it go", c.Name)
	}

	lag := "less than 1 MiB"
	if m.Status.Lag > 0 {
		lag = model.FormatBytes(m.Status.Lag)
	}
	return append([]string{fmt.Sprintf("%s follows %s, %s behind; %s", to, from, lag, next)}, m.Notes...)
}
