package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/roles"
)

// databaseGracePeriod is how long a change to the databases made with SQL is left alone, so that a user can create a
// database and load a dump into it, or swap two by renaming them.
const databaseGracePeriod = 30 * time.Second

// roleReconciler keeps the roles and databases of an open primary in line with the spec.
type roleReconciler struct {
	env
	pass        *reconcilePass
	state       *stateStore
	secrets     *secretWriter
	errs        *errorReporter
	changeIndex func(cluster string) uint64
	alter       roles.AlterFunc

	passwords    map[string]string
	fetchedIndex uint64        // changeIndex of the server that sent passwords
	askedIndex   uint64        // changeIndex of this host at that time
	hasIndex     bool          // the server has named fetchedIndex
	restore      roles.Restore // as sent with passwords
	held         roles.Held    // as of the last comparison
	applied      string        // roles, passwords, databases and epoch as last applied
	compared     roles.Version // PostgreSQL's catalogs at the last comparison
	databasesDue time.Duration // end of the databaseGracePeriod; 0 if none is running
}

// Reconcile applies a changed spec, and reverts changes made with SQL to what the spec declares.
func (r *roleReconciler) Reconcile(ctx context.Context, task node.Task) error {
	if err := r.fetchPasswords(ctx); err != nil {
		return err
	}

	if r.isAtOdds(&task.Cluster) {
		return errSkipRemaining
	}

	spec := r.desired(&task.Cluster)
	err := r.reconcile(ctx, task, spec)
	r.reportHeld()

	hasPasswords := err == nil
	if !hasPasswords && r.state.snapshot().settings.passwords != r.fetchedIndex { // the failure may concern the rest
		_, failed := r.apply(ctx, roles.Spec{Users: spec.Users, Passwords: spec.Passwords, Restore: spec.Restore}, false)
		hasPasswords = failed == nil
	}
	if hasPasswords {
		r.pass.update(func(s *settingsStatus) { s.passwords = r.fetchedIndex })
	}
	return err
}

// applyRoles applies the roles and passwords of c, and leaves its databases to Reconcile. After success, no role of c
// can log in with an outdated password. A role that PostgreSQL refuses to change may then have none: Reconcile reports
// the refusal, and the operator needs an open primary to remove its cause.
func (r *roleReconciler) applyRoles(ctx context.Context, c *model.Cluster) error {
	if err := r.fetchPasswords(ctx); err != nil {
		return err
	}
	if r.isAtOdds(c) {
		return errors.New("the passwords and the spec are of different revisions")
	}

	spec := r.desired(c)
	spec.SkipDatabases = true
	_, err := r.apply(ctx, spec, false)
	if err == nil {
		return nil
	}

	r.log.Warn("failed to apply the roles before opening; will retry", "error", err)
	changes, err := r.alter(ctx, "postgres", func(conn *pgx.Conn) ([]string, error) {
		return roles.RemoveOutdatedPasswords(ctx, conn, spec)
	})
	for _, change := range changes {
		r.eventf(model.SeverityWarning, model.EventSpecApplied, "%s", change)
	}
	return err
}

func (r *roleReconciler) reconcile(ctx context.Context, task node.Task, spec roles.Spec) error {
	desired := fmt.Sprint(spec, task.View.Leadership.Epoch)
	spec.Restore.Accepted = task.Requested && len(r.held.Rights) > 0
	if spec.Restore.Accepted {
		r.applied = ""
	}
	if task.Unchanged && !r.pass.audit && desired == r.applied && r.databasesDue == 0 {
		return nil
	}

	version, err := r.roles.get(ctx) // before comparing, so that a concurrent change is seen by the next pass
	if err != nil {
		return err
	}

	if version.Databases != r.compared.Databases && r.databasesDue == 0 {
		r.databasesDue = r.now() + databaseGracePeriod
	}
	changeDue := r.databasesDue != 0 && (task.Requested || r.now() >= r.databasesDue)
	contentsRequested := task.Requested && len(spec.Contents) > 0
	withDatabases := desired != r.applied || changeDue || contentsRequested
	if !withDatabases {
		if version.Roles == r.compared.Roles {
			return nil
		}
		spec.SkipDatabases = true
	}

	changed, err := r.apply(ctx, spec, desired == r.applied)
	if readErr := r.readHeld(ctx); err == nil {
		err = readErr
	}
	if changed { // undoing the change could bring the same version back
		version = roles.Version{}
	}
	if err != nil {
		if withDatabases { // a request is not repeated
			r.databasesDue = r.now()
		}
		r.state.locked(func(st *protocolState) { st.settings.appliedRevision = 0 })
		if errors.Is(err, roles.ErrUnfinished) {
			return errSkipRemaining
		}
		r.errs.report(model.EventSpecFailed, err)
		r.pass.update(func(s *settingsStatus) { s.rolesError = untrusted.Shorten(err.Error(), maxReportText) })
		return err
	}
	r.pass.update(func(s *settingsStatus) { s.rolesError = "" })

	r.applied = desired
	r.compared.Roles = version.Roles
	if withDatabases {
		r.compared.Databases = version.Databases
		r.databasesDue = 0
	}
	return nil
}

// fetchPasswords fetches and decrypts the passwords in audit passes, and after a change until a server has it too.
// The index falls if the store is reverted.
func (r *roleReconciler) fetchPasswords(ctx context.Context) error {
	index := r.changeIndex(r.self.Cluster)
	if r.passwords != nil && !r.pass.audit && r.askedIndex <= index && index <= r.fetchedIndex {
		return nil
	}

	passwords, err := r.secrets.passwords(ctx, r.self.Cluster)
	if err != nil {
		return err
	}

	// A server that has just restarted may not have replayed the last rotation yet.
	fetched := cmp.Or(indexOf(passwords), index)
	if fetched < min(index, r.fetchedIndex) {
		return nil
	}

	r.passwords = passwords
	r.askedIndex = index
	r.fetchedIndex = fetched
	r.hasIndex = indexOf(passwords) != 0
	r.restore = takeRestore(passwords)
	delete(passwords, config.ReplicationRole)
	delete(passwords, config.PasswordsIndex)
	return nil
}

// desired adds the default superuser to the spec's roles. A cluster that was adopted or began as a standby cluster has
// no password for it, and keeps the role as its source had it.
func (r *roleReconciler) desired(c *model.Cluster) roles.Spec {
	spec := c.Spec
	users := map[string][]string{}
	if r.passwords[config.DefaultSuperuser] != "" {
		users[config.DefaultSuperuser] = []string{
			"SUPERUSER", "CREATEDB", "CREATEROLE", "REPLICATION", "BYPASSRLS", // as initdb creates it
		}
	}

	desired := declared(c)
	maps.Copy(users, desired.Users)
	if spec.Pooler.Enabled() {
		users[spec.Pooler.User] = nil
		// Its logging stays as it is: others can learn its password.
		desired.Settings[spec.Pooler.User] = map[string]string{"pg_stat_statements.track": "none"}
	}
	if len(spec.Publications) > 0 { // policies do not filter the changes, so they must not filter the first copy
		users[config.SubscriberRole] = []string{"REPLICATION", "BYPASSRLS"}
	}

	if r.hooks != nil && r.hooks.SourceSpec != nil {
		desired.Inherited = roles.Declared(r.hooks.SourceSpec(c)).Objects()
	}

	desired.Users = users
	desired.Passwords = r.passwords
	desired.Restore = r.restoreOf(c)
	return withLogins(desired)
}

// declared leaves to the copy of a subscriber all that it brings.
func declared(c *model.Cluster) roles.Spec {
	if !c.IsSubscriber() {
		s := roles.Declared(c.Spec)
		s.Cluster = model.BaseName(c.Name)
		s.Removed = c.Status.RemovedRoles
		return s
	}

	s := roles.Declared(model.ClusterSpec{Users: c.Spec.Users, PreparedDatabases: c.Spec.PreparedDatabases})
	s.Databases = nil
	s.Contents = nil
	return s
}

// apply applies spec and records each change as an event. reverting means that spec has been applied before.
func (r *roleReconciler) apply(ctx context.Context, spec roles.Spec, reverting bool) (changed bool, err error) {
	changes, err := roles.Reconcile(ctx, r.alter, spec)
	for _, change := range changes {
		if reverting {
			r.eventf(model.SeverityWarning, model.EventSpecRestored, "reverted a change made with SQL: %s", change)
		} else {
			r.eventf(model.SeverityInfo, model.EventSpecApplied, "%s", change)
		}
	}
	return len(changes) > 0, err
}
