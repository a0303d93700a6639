package api

import (
	"math"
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
	// Accept has the names of the differences that may stay, such as "shop/public.item".
	Accept []string `json:"accept,omitempty"`
	// Checksums makes the rollback of an online upgrade compare all rows while writes wait.
	Checksums bool `json:"checksums,omitempty"`
}

// UpgradePlan is the response to an UpgradeRequest or a MigrationRequest.
type UpgradePlan struct {
	Meta
	Summary  string   `json:"summary"`
	Steps    []string `json:"steps,omitempty"`
	Revision uint64   `json:"revision"` // of the cluster when the plan was made

	// A cutover has its latest rehearsal, and notes that say what that means.
	Rehearsal *model.MigrationRehearsal `json:"rehearsal,omitempty"`
	Notes     []string                  `json:"notes,omitempty"`

	Operation model.OperationID `json:"operation,omitempty"` // that the request has started; 0 in a dry run
	// Changed is false if the requested state holds already, or is being brought about by Operation, which even a dry
	// run then has.
	Changed bool `json:"changed"`
}

// ExpectedDowntime estimates for how long the upgrade of c will refuse writes, or is 0 before the rehearsal.
func ExpectedDowntime(c *model.Cluster) time.Duration {
	const stopAndStart = 1 // seconds
	u := c.Status.Upgrade
	if u.Report.Seconds == 0 {
		return 0
	}

	seconds := stopAndStart + u.Report.Seconds
	if !u.Link {
		seconds += u.Report.CopySeconds
	}
	copies := c.Spec.Acks() // that a strict cluster waits for
	if c.Spec.MayLinkStandby() {
		copies--
	}
	if c.Spec.Durability.Strict && copies > 0 {
		seconds += u.Report.CopySeconds
	}
	return time.Duration(math.Ceil(seconds)) * time.Second
}
