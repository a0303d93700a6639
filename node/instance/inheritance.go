package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/detach"
)

// adoptTimeout bounds the preparation of inherited data, without which a primary may open.
const adoptTimeout = 5 * time.Second

// passwordsTimeout bounds one attempt to set the passwords of inherited data.
const passwordsTimeout = time.Minute

// detachMark returns the name of the replication origin that a promoted standby cluster has once it is detached.
//
// That fact is in the data and not in the store, because it must be lost exactly if a crash or failover loses the
// commit that has disabled the subscriptions. An origin is transactional, visible in all databases, and in no dump.
// Its name has the last standby leader, since the source may have been a standby cluster too.
func detachMark(l *model.Leadership) string { return detach.MarkPrefix + string(l.History[0].Primary) }

// actsAsSource reports whether the instance belongs to a promoted standby cluster, and is not detached yet. For any
// other cluster it does no I/O.
func (s *primarySteps) actsAsSource(ctx context.Context, l *model.Leadership) (bool, error) {
	if l.InheritedTimeline() == 0 {
		return false, nil
	}
	marked, err := s.pg.HasReplicationOrigin(ctx, detachMark(l))
	return !marked, err
}

// holdInheritedWorkers keeps the source's subscriptions from connecting when the target of a switchover is promoted.
// A closed instance denies them their library only if it has no upstream.
func (s *primarySteps) holdInheritedWorkers(ctx context.Context, l *model.Leadership) error {
	if s.state.snapshot().runtime.Upstream == nil {
		return nil
	}
	if inherited, err := s.actsAsSource(ctx, l); err == nil && !inherited {
		return nil
	}
	return s.config.update(ctx, func(rc *runtimeConfig) { rc.Upstream = nil })
}

// detachFromSource does for a promoted standby cluster, once, what a restore does for a clone; see package detach. The
// primary must still be closed.
func (s *primarySteps) detachFromSource(ctx context.Context, task *node.Task) error {
	l := &task.View.Leadership
	if inherited, err := s.actsAsSource(ctx, l); err != nil || !inherited {
		return err
	}

	if err := s.adopt(ctx, &task.Cluster); err != nil {
		s.eventf(model.SeverityWarning, model.EventStandbyDetached, "check cron.job and the publications named %s*: %.500s",
			model.LinkPrefix, untrusted.Line(err.Error()))
	}

	conn, err := s.connectWhileClosed(ctx, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing is pending

	var disabled []detach.Subscription
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "select pg_replication_origin_create($1)", detachMark(l))
		if err == nil && task.Cluster.Status.Data.Cutover == nil { // which has proved that the source is shut down
			disabled, err = detach.DisableSubscriptions(ctx, tx.Conn())
		}
		return err
	})
	if err != nil {
		return err
	}

	for _, d := range disabled {
		s.eventf(model.SeverityWarning, model.EventStandbyDetached,
			"disabled the source's subscription %q; to take it over, run in database %q: %s",
			d.Name, d.Database, untrusted.Line(d.TakeOver))
	}
	return nil
}

func (s *primarySteps) adopt(ctx context.Context, c *model.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()

	promoted := detach.Promoted{
		Connect:      s.connectWhileClosed,
		Port:         c.Status.Port,
		CronDatabase: config.Value(c.Spec.Parameters, "cron.database_name"),
		CronHost:     config.Value(c.Spec.Parameters, "cron.host"),
	}
	if origin := c.Status.Data.Origin; origin != nil {
		promoted.SourcePort = origin.SourcePort
	}

	conn, err := s.connectWhileClosed(ctx, "postgres")
	if err != nil {
		return err
	}
	err = promoted.Adopt(ctx, conn)
	return errors.Join(err, conn.Close(ctx))
}

// hasOlderData reports whether a primary is about to open data that was restored, copied or reinstated, and that has
// admitted no client since. It is false in the failover of a cluster that has served, which must not wait.
func hasOlderData(c *model.Cluster, v *ha.InstanceView, rc runtimeConfig) bool {
	isFirstPrimary := len(v.Leadership.History) <= 1 && v.Postgres.Primary && !rc.OpenedPrimary
	return rc.OlderData || (c.Status.Data.Origin != nil && isFirstPrimary)
}

// noteOlderData prepares the promotion of an instance whose restored or copied cluster has yet to open. By the time
// that the instance opens, the store no longer tells such a takeover from a failover.
func (s *primarySteps) noteOlderData(task *node.Task) error {
	if task.Cluster.Status.Data.Origin == nil || task.View.Leadership.MayHaveServed() {
		return nil
	}
	return s.config.persist(func(rc *runtimeConfig) { rc.OlderData = true })
}

// replaceInheritedPasswords applies the roles of the spec to a closed primary, whose data has the passwords of its
// source or of an earlier time, or none after a mask. The primary must not open after an error.
func (s *primarySteps) replaceInheritedPasswords(ctx context.Context, task *node.Task) error {
	ctx, cancel := context.WithTimeout(ctx, passwordsTimeout)
	defer cancel()

	r := roleReconciler{env: s.env, secrets: s.secrets, changeIndex: s.changeIndex, alter: s.alterWhileClosed}
	if err := r.applyRoles(ctx, &task.Cluster); err != nil {
		return fmt.Errorf("set today's passwords before opening: %w", err)
	}
	return nil
}

// alterWhileClosed implements roles.AlterFunc.
func (s *primarySteps) alterWhileClosed(
	ctx context.Context, database string, change func(*pgx.Conn) ([]string, error),
) ([]string, error) {
	conn, err := s.connectWhileClosed(ctx, database)
	if err != nil {
		return nil, err
	}

	changes, err := change(conn)
	return changes, errors.Join(err, conn.Close(ctx))
}

// connectWhileClosed implements detach.Promoted.Connect. No standby can acknowledge a commit yet.
func (s *primarySteps) connectWhileClosed(ctx context.Context, database string) (*pgx.Conn, error) {
	conn, err := s.pg.Connect(ctx, database)
	if err != nil {
		return nil, err
	}

	const settings = "set synchronous_commit = local; set session_replication_role = replica; set lock_timeout = '2s'"
	if _, err := conn.Exec(ctx, settings); err != nil {
		return nil, errors.Join(err, conn.Close(ctx))
	}
	return conn, nil
}
