package api

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// UpgradeAction is what an operator can do about a major version upgrade.
type UpgradeAction string

// Values of UpgradeAction.
const (
	UpgradeRetry    UpgradeAction = "retry"    // continue an upgrade that has failed, is held or was canceled
	UpgradeRollback UpgradeAction = "rollback" // return to the data from before the upgrade
	UpgradeDiscard  UpgradeAction = "discard"  // delete the data that upgrades and their rollbacks have kept
)

// UpgradeRequest is the body of POST /v1/clusters/{name}/upgrade. An upgrade is started by raising the version in the
// cluster's manifest.
type UpgradeRequest struct {
	Action       UpgradeAction `json:"action"`
	AcceptLosses bool          `json:"acceptLosses,omitempty"` // retry only: agree to model.UpgradeReport.Losses
	// AllowSlotLoss agrees that the rollback of an online upgrade loses the logical slots of consumers.
	AllowSlotLoss bool `json:"allowSlotLoss,omitempty"`
	// OldPrimaryIsDead asserts that no instance on an unreachable host is running. Rollback only.
	OldPrimaryIsDead bool   `json:"oldPrimaryIsDead,omitempty"`
	DryRun           bool   `json:"dryRun,omitempty"`
	Revision         uint64 `json:"revision,omitempty"` // if set, the cluster must still have this one
}

// UpgradePlan is the response to an UpgradeRequest or a MigrationRequest.
type UpgradePlan struct {
	Meta
	Summary  string   `json:"summary"`
	Steps    []string `json:"steps,omitempty"`
	Revision uint64   `json:"revision"` // of the cluster when the plan was made

	Operation model.OperationID `json:"operation,omitempty"` // that the request has started; 0 in a dry run
}

// ExpectedDowntime estimates for how long the upgrade of c will refuse writes, or is 0 before the rehearsal.
func ExpectedDowntime(c *model.Cluster) time.Duration {
	const stopAndStart = 1 // seconds
	u := c.Upgrade
	if u.Report.Seconds == 0 {
		return 0
	}

	seconds := stopAndStart + u.Report.Seconds
	if !u.Link {
		seconds += u.Report.CopySeconds
	}
	if c.Spec.Durability.Strict && c.Spec.Acks() > 0 {
		seconds += u.Report.CopySeconds
	}
	return time.Duration(math.Ceil(seconds)) * time.Second
}

// checkUpgrade reports an upgrade that is under way or needs an operator. It returns true if the cluster is down for
// it, which is then its only problem.
func (h *healthChecker) checkUpgrade() bool {
	defer h.refer(runbookMigration, len(h.problems))
	name := h.Cluster.Name
	u := h.Cluster.Upgrade
	if u == nil || u.In(model.UpgradeWaiting, model.UpgradeCompleted, model.UpgradeCanceled, model.UpgradeReplicating) {
		return false
	}

	subject := fmt.Sprintf("the upgrade to PostgreSQL %d ", u.To)
	p := Problem{Level: LevelDegraded, Message: subject + "is " + string(u.Phase), Hint: "see pgctl operations " + name}
	withdraw := fmt.Sprintf("; or set the version back to %d", u.From)
	switch u.Phase {
	case model.UpgradeStopping:
		p.Level = LevelDown
		p.Message = subject + "is stopping " + u.Instance
	case model.UpgradeConverting:
		p.Level = LevelDown
		p.Message = subject + "is converting the data of " + u.Instance
		if h.Leadership != nil && h.Leadership.Phase != model.Bootstrapping {
			p.Message = subject + "is opening the new primary"
			p.Reason = h.Cluster.Spec.UpgradeDurability()
		}
		p.Hint = "pgctl major-upgrade rollback " + name + " gives it up"
	case model.UpgradeAnalyzing, model.UpgradeFinishing:
		p.Reason = "it ends when ANALYZE has run, the cluster is healthy, and any first backup is made"
		p.Hint = ""
	case model.UpgradeRollingBack:
		p.Reason = u.Error
	case model.UpgradeHeld:
		p.Message = subject + "would lose something"
		p.Reason = strings.Join(u.Report.Losses, "; ")
		p.Hint = "run pgctl major-upgrade retry " + name + " --accept-losses" + withdraw
		p.NeedsOperator = true
	case model.UpgradeFailed:
		p.Message = fmt.Sprintf("%swas given up; the cluster has version %d", subject, u.From)
		p.Reason = u.Error
		p.Hint = "remove the cause and run pgctl major-upgrade retry " + name + withdraw
		p.NeedsOperator = true
	default:
	}

	h.add(p)
	return u.Exclusive()
}

func (h *healthChecker) upgradeNotes() (notes []string) {
	c := h.Cluster
	if u := c.Upgrade; u.In(model.UpgradeWaiting) {
		notes = append(notes, fmt.Sprintf("the upgrade to PostgreSQL %d has been rehearsed and will pause writes for "+
			"about %s", u.To, ExpectedDowntime(c)))
	} else if u.In(model.UpgradeCanceled) {
		notes = append(notes, fmt.Sprintf("the upgrade to PostgreSQL %d was canceled; run pgctl major-upgrade retry %s, "+
			"or set the version back to %d", u.To, c.Name, u.From))
	}

	if len(c.KeptByUpgrades()) > 0 && !c.Upgrade.Active() {
		notes = append(notes, "data of another PostgreSQL version is kept; pgctl major-upgrade discard "+c.Name+
			" deletes it")
	}
	return notes
}
