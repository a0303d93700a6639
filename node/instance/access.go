package instance

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/roles"
)

// accessRepairTimeout bounds a repair that a change of primary waits for.
const accessRepairTimeout = 2 * time.Second

// accessKeeper repairs what agents and members need in order to connect. Ordinary SQL can break it: every restored
// pg_dumpall sets the replication password. Established connections hide the damage until the primary changes, and
// only a primary can repair it. So a primary checks in every pass, whether open or not, and also when it starts, when
// it is promoted and before a switchover.
type accessKeeper struct {
	env
	secrets *secretWriter
	repairs *repairReporter

	checked   roles.Version // when nothing needed repair; used only by Reconcile
	checkedAt time.Duration
	password  string // at that time
	rotated   bool   // whether the previous password was no longer tolerated then
}

// mayRotate reports whether the primary may replace the previous replication password now. All members must have had
// time to learn the new one, and none may be in the middle of logging in to a new primary.
func (k *accessKeeper) mayRotate(task node.Task) bool {
	return task.View.Leadership.Phase == model.Steady && task.View.Postgres.Open && k.secrets.rotationIsKnown()
}

// ensure checks and repairs the instance if it is a primary. It leaves the previous replication password unless rotate
// is set. It is safe for concurrent use.
func (k *accessKeeper) ensure(ctx context.Context, task node.Task, rotate bool) (changed bool, err error) {
	password, err := k.secrets.replicationPassword(ctx)
	if err != nil {
		return false, err
	}

	var tolerated []string
	_, previous := k.secrets.known()
	if previous != "" && !rotate {
		tolerated = append(tolerated, previous)
	}
	repaired, err := k.pg.EnsureAccess(ctx, password, tolerated...)
	changed = len(repaired) > 0

	if previous != "" && slices.Contains(repaired, roles.WrongPassword) {
		repaired = slices.DeleteFunc(repaired, func(problem string) bool { return problem == roles.WrongPassword })
		k.eventf(model.SeverityInfo, model.EventPasswordApplied, "%s has set the current replication password", k.self.Name)
	}

	l := &task.View.Leadership // the first primary of a cluster is expected to create the roles
	first := l.Phase == model.Bootstrapping || task.Cluster.Status.OwnerChange.In(model.StepStart) ||
		(l.InheritedTimeline() != 0 && l.Phase == model.Promoting && len(l.History) == 2)
	if len(repaired) > 0 && !first {
		k.repairs.add("repaired what pgctl needs in order to connect: " + strings.Join(repaired, "; "))
	}
	return changed, err
}

// tryEnsure is ensure for a step that must neither fail nor stall because of it. Reconcile retries.
func (k *accessKeeper) tryEnsure(ctx context.Context, task node.Task) {
	ctx, cancel := context.WithTimeout(ctx, accessRepairTimeout)
	defer cancel()
	if _, err := k.ensure(ctx, task, false); err != nil {
		k.log.Warn("failed to check pgctl's own roles; will retry", "error", err)
	}
}

// Reconcile calls ensure on a primary whose roles or databases have changed. A failure does not end the pass, because
// replication may depend on the reconcilers that follow.
func (k *accessKeeper) Reconcile(ctx context.Context, task node.Task) error {
	if !task.View.Postgres.Primary {
		k.checked = roles.Version{}
		return nil
	}

	password, _ := k.secrets.known()
	rotate := k.mayRotate(task)
	outdated := password != k.password || (rotate && !k.rotated)
	due := !task.Unchanged || k.isDue(needCatalogs, task.Evidence, k.checkedAt)
	if !due && !outdated && k.checked != (roles.Version{}) {
		return nil
	}

	version, err := k.roles.get(ctx)
	changed := false
	if err == nil && (version != k.checked || outdated) {
		changed, err = k.ensure(ctx, task, rotate)
	}

	k.checked = roles.Version{}
	if err != nil {
		k.log.Warn("failed to check pgctl's own roles; will retry", "error", err)
	} else if !changed {
		k.checked = version
		k.checkedAt = k.now()
		k.password = password
		k.rotated = rotate
	}
	return nil
}
