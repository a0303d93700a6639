package pgviews

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
)

// StatementsReconciler creates the extension pg_stat_statements in database postgres once its library is loaded. It
// does not while a logical copy is under way, which a change of the schema would end.
func StatementsReconciler() instance.BackgroundReconciler {
	return instance.BackgroundReconciler{
		Name: "statements-extension", Interval: time.Second, Timeout: time.Minute, OnPrimary: true,
		Needs: []ha.Need{{Subject: ha.Untraced, Within: 10 * time.Minute}}, // its package may be installed later
		New: func(_ model.Instance, pg *control.Handle) instance.Reconciler {
			var exists bool
			return instance.ReconcilerFunc(func(ctx context.Context, task node.Task) (err error) {
				switch {
				case exists:
				case task.Cluster.IsSubscriber() || task.Cluster.Status.Migration != nil:
					err = instance.ErrUnsettled
				default:
					exists, err = ensureExtension(ctx, pg)
				}
				return err
			})
		},
	}
}

func ensureExtension(ctx context.Context, pg *control.Handle) (exists bool, err error) {
	conn, err := pg.Connect(ctx, "postgres")
	if err != nil {
		return false, err
	}

	var possible bool // Connect falls back to template1, from which the extension would spread
	err = conn.QueryRow(ctx, `select exists (select from pg_extension where extname = 'pg_stat_statements'),
		current_database() = 'postgres' and to_regnamespace('public') is not null
		and not current_setting('transaction_read_only')::bool
		and current_setting('pg_stat_statements.max', true) is not null
		and exists (select from pg_available_extensions where name = 'pg_stat_statements')`).Scan(&exists, &possible)
	if possible && !exists {
		_, err = conn.Exec(ctx, "create extension if not exists pg_stat_statements with schema public")
		exists = err == nil
	}
	return exists, errors.Join(err, conn.Close(ctx))
}
