package upgrades

import (
	"fmt"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var (
	codeUpgradeRunning = problems.Declare("upgrade-running",
		"A major version upgrade is in progress.")
	codeUpgradeRollingBack = problems.Declare("upgrade-rolling-back",
		"A major version upgrade is being rolled back.")
	codeUpgradeHeld = problems.Declare("upgrade-held",
		"An upgrade would lose, change or break something, and waits for consent.")
	codeUpgradeFailed = problems.Declare("upgrade-failed",
		"An upgrade was given up.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "upgrades",
		Problems: problems,
		Checks:   health.Checks{health.StageReplacement: checkUpgrade},
		Describe: describeStatus,
	}
}

func describeStatus(h *health.Check, status *api.ClusterStatus) {
	status.UpgradeCanceled = h.Cluster.Status.Upgrade.In(model.UpgradeCanceled)
	status.Notes = append(status.Notes, upgradeNotes(h)...)
}

// checkUpgrade reports an upgrade that is under way or needs an operator. If the cluster is down for it, that is
// its only problem.
func checkUpgrade(h *health.Check) {
	name := h.Cluster.Name
	u := h.Cluster.Status.Upgrade
	if u == nil || u.In(model.UpgradeWaiting, model.UpgradeCompleted, model.UpgradeCanceled, model.UpgradeReplicating) {
		return
	}

	subject := fmt.Sprintf("the upgrade to PostgreSQL %d ", u.To)
	p := api.Problem{
		Code:    codeUpgradeRunning,
		Level:   api.LevelDegraded,
		Message: subject + "is " + string(u.Phase),
		Hint:    "see pgctl operation list " + name,
	}
	withdraw := fmt.Sprintf("; or set the version back to %d", u.From)
	switch u.Phase {
	case model.UpgradePreparing:
		if h.Leadership != nil && h.Leadership.Paused {
			p.Reason = "automatic failover is paused"
			p.Hint = "run pgctl cluster resume " + name
			p.Deferred = true
		}
	case model.UpgradeStopping:
		p.Level = api.LevelDown
		p.Message = subject + "is stopping " + u.Instance
	case model.UpgradeConverting:
		p.Level = api.LevelDown
		p.Message = subject + "is converting the data of " + u.Instance
		if h.Leadership != nil && h.Leadership.Phase != model.Bootstrapping {
			p.Message = subject + "is opening the new primary"
			p.Reason = h.Cluster.Spec.UpgradeDurability()
		}
		p.Hint = "pgctl upgrade rollback " + name + " gives it up"
	case model.UpgradeAnalyzing, model.UpgradeFinishing:
		p.Reason = "it ends when ANALYZE has run, the cluster is healthy, and any first backup is made"
		p.Hint = ""
	case model.UpgradeRollingBack:
		p.Code = codeUpgradeRollingBack
		p.Reason = u.Error
	case model.UpgradeHeld:
		p.Code = codeUpgradeHeld
		p.Reason, p.Hint = u.Hold(name)
		p.Hint += withdraw
		p.Deferred = true
		p.NeedsOperator = true
	case model.UpgradeFailed:
		p.Code = codeUpgradeFailed
		p.Message = fmt.Sprintf("%swas given up; the cluster has version %d", subject, u.From)
		p.Reason = u.Error
		p.Hint = "remove the cause and run pgctl upgrade retry " + name + withdraw
		if u.Host != "" {
			p.Hint += fmt.Sprintf("; until then, host %s keeps any log of PostgreSQL %d in instances/%s-*/*%s/log",
				u.Host, u.To, name, model.ReplacedSuffix)
		}
		p.NeedsOperator = true
	default:
	}

	h.Add(p)
	if u.Exclusive() {
		h.SkipRest()
	}
}

func upgradeNotes(h *health.Check) (notes []string) {
	c := h.Cluster
	if u := c.Status.Upgrade; u.In(model.UpgradeWaiting) {
		notes = append(notes, fmt.Sprintf("the upgrade to PostgreSQL %d has been rehearsed and will pause writes for "+
			"about %s", u.To, api.ExpectedDowntime(c)))
	} else if u.In(model.UpgradeCanceled) {
		notes = append(notes, fmt.Sprintf("the upgrade to PostgreSQL %d was canceled; run pgctl upgrade retry %s, "+
			"or set the version back to %d", u.To, c.Name, u.From))
	}

	if len(c.KeptByUpgrades()) > 0 && !c.Status.Upgrade.Active() {
		notes = append(notes, "data of another PostgreSQL version is kept; pgctl upgrade discard "+c.Name+
			" deletes it")
	}
	return notes
}
