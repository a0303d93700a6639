package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/roles"
)

// memberAccessInterval is the time between checks of the role and the database that cluster members connect with.
const memberAccessInterval = time.Minute

// roleReconciler creates the spec's roles and databases on an open primary.
type roleReconciler struct {
	env
	pass        *reconcilePass
	secrets     *secretWriter
	errs        *errorReporter
	changeIndex func(cluster string) uint64

	applied         string // roles, passwords, databases and epoch as last applied
	comparedIndex   uint64 // changeIndex at the last comparison
	accessCheckedAt time.Duration
}

// Reconcile compares roles and databases with the spec. That requires fetching and decrypting the passwords, so it is
// done only after a change and in audit passes. The latter catch a fetch that returned stale passwords.
func (r *roleReconciler) Reconcile(ctx context.Context, task node.Task) error {
	now, index := r.now(), r.changeIndex(r.self.Cluster)
	if !r.pass.audit && index == r.comparedIndex {
		return nil
	}
	if err := r.apply(ctx, task); err != nil {
		return err
	}
	if now-r.accessCheckedAt >= memberAccessInterval { // a superuser may have revoked privileges
		if err := errors.Join(r.ensurePostgresDatabase(ctx), r.secrets.ensureReplicationRole(ctx)); err != nil {
			return err
		}
		r.accessCheckedAt = now
	}
	r.comparedIndex = index
	return nil
}

func (r *roleReconciler) apply(ctx context.Context, task node.Task) error {
	passwords, err := r.secrets.passwords(ctx, r.self.Cluster)
	if err != nil {
		return err
	}
	delete(passwords, config.ReplicationRole)
	spec := task.Cluster.Spec
	desired := fmt.Sprint(spec.Users, spec.Databases, task.View.Leadership.Epoch)
	for _, user := range slices.Sorted(maps.Keys(passwords)) {
		desired += user + ":" + passwords[user] + "\n"
	}
	if desired == r.applied {
		return nil
	}
	conn, err := r.pg.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	changes, err := roles.Apply(ctx, conn, roles.Spec{
		Users: spec.Users, Passwords: passwords, Databases: spec.Databases,
	})
	if closeErr := conn.Close(ctx); err == nil {
		err = closeErr
	}
	for _, change := range changes {
		r.eventf(model.SeverityInfo, "spec.applied", "%s", change)
	}
	if err != nil {
		r.errs.report("spec.failed", err)
		return err
	}
	r.applied = desired
	return nil
}

func (r *roleReconciler) ensurePostgresDatabase(ctx context.Context) error {
	repaired, err := r.pg.EnsurePostgresDatabase(ctx)
	if repaired {
		r.eventf(model.SeverityWarning, "settings.guarded",
			"database postgres was dropped or disallowed connections; repaired it because cluster members need it")
	}
	return err
}
