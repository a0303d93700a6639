package api

import (
	"cmp"
	"fmt"

	"github.com/pgctl/pgctl/model"
)

// MigrationAction is what an operator can do about a logical import or an online upgrade.
type MigrationAction string

// Values of MigrationAction.
const (
	MigrationCutover  MigrationAction = "cutover"  // move the writes to the copy
	MigrationRollback MigrationAction = "rollback" // move them back to the original
	MigrationRetry    MigrationAction = "retry"    // copy the side that takes writes to the other one again
	MigrationEnd      MigrationAction = "end"      // stop replicating, and delete any follower
)

// MigrationRequest is the body of POST /v1/clusters/{name}/migration.
type MigrationRequest struct {
	Action MigrationAction `json:"action"`
	// Reverse makes the source of an import follow after the cutover. Upgrades and rollbacks always have a way back.
	Reverse       bool   `json:"reverse,omitempty"`
	Checksums     bool   `json:"checksums,omitempty"`     // compare all rows while writes wait
	AllowSlotLoss bool   `json:"allowSlotLoss,omitempty"` // agree that an upgrade loses the slots of consumers
	DryRun        bool   `json:"dryRun,omitempty"`
	Revision      uint64 `json:"revision,omitempty"` // if set, the cluster must still have this one
}

// MigrationHint names the commands that repair or give up the migration of c.
func MigrationHint(c *model.Cluster) string {
	retry := "pgctl import " + c.Name + " --retry"
	end := "pgctl import " + c.Name + " --abort"
	if c.Migration.Kind == model.MigrationUpgrade {
		retry = "pgctl major-upgrade retry " + c.Name
		end = "pgctl major-upgrade discard " + c.Name
	} else if c.Migration.Reversed {
		end = "pgctl import " + c.Name + " --finish"
	}
	return "remove the cause; " + retry + " copies the data again, and " + end + " gives the copy up"
}

// checkMigration reports a subscriber that is not known to follow.
func (h *healthChecker) checkMigration() {
	defer h.refer(runbookMigration, len(h.problems))
	c := h.Cluster
	if h.Base != nil && h.Base.Migration.In(model.MigrationFailed) { // its data is outdated
		c = h.Base
	}
	m := c.Migration
	if m == nil {
		return
	}

	from, to := c.MigrationSides()
	p := Problem{Level: LevelDegraded, Reason: m.Status.Problem, Concern: ConcernOther}
	switch {
	case m.In(model.MigrationCopying):
		p.Message = "the data of " + from + " is being copied to " + to
		p.Reason = cmp.Or(m.Status.Problem, m.Error, m.Status.Step)
	case m.In(model.MigrationFailed):
		p.Message = to + " does not follow " + from
		p.Reason = m.Error
		p.Hint = MigrationHint(c)
		p.NeedsOperator = true
		if !m.Reversed {
			p.Concern = ConcernSpec
		}
	case m.CutsOver():
		p.Message = "a cutover to " + to + " is in progress"
		p.Hint = "see pgctl operations " + c.Name
	case m.In(model.MigrationEnding):
		p.Message = "the slots and roles of the " + string(m.Kind) + " are being dropped"
	case m.Status.Problem != "":
		p.Message = to + " does not apply the changes of " + from
		p.Hint = MigrationHint(c)
	case !m.Status.Streaming:
		p.Message = to + " has not been seen to apply the changes of " + from + " yet"
		p.Hint = "wait a few seconds"
	default:
		return
	}

	h.add(p)
}

func (h *healthChecker) migrationNotes() []string {
	c := h.Cluster
	m := h.Cluster.Migration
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
