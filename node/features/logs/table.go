package logs

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
)

// createTable has the columns of "Using CSV-Format Log Output" in PostgreSQL's manual.
//
// The paths are relative to the data directory, so that the replicated definition reads each instance's own log. A
// program is used because either file may be missing, and because clients can put bytes of any encoding into the log,
// which would fail every query.
const createTable = `
create extension if not exists file_fdw with schema public;
create server if not exists pgctl_log foreign data wrapper file_fdw;
create foreign table public.postgres_log (
	log_time timestamptz(3), user_name text, database_name text, process_id integer, connection_from text,
	session_id text, session_line_num bigint, command_tag text, session_start_time timestamptz,
	virtual_transaction_id text, transaction_id bigint, error_severity text, sql_state_code text, message text,
	detail text, hint text, internal_query text, internal_query_pos integer, context text, query text,
	query_pos integer, location text, application_name text, backend_type text, leader_pid integer, query_id bigint
) server pgctl_log options (format 'csv', encoding 'UTF8', program
	'cat ../log/postgresql.csv.1 ../log/postgresql.csv 2>/dev/null | iconv -c -f UTF-8 -t UTF-8 2>/dev/null; true')`

// TableReconciler creates the foreign table public.postgres_log in database postgres of the clusters whose
// log_destination includes csvlog. It leaves an existing relation of that name alone.
func TableReconciler() instance.BackgroundReconciler {
	return instance.BackgroundReconciler{
		Name: "log-table", Interval: time.Second, Timeout: time.Minute, OnPrimary: true,
		New: func(_ model.Instance, pg *control.Handle) instance.Reconciler {
			return instance.ReconcilerFunc(func(ctx context.Context, task node.Task) error {
				switch {
				case !strings.Contains(strings.ToLower(parameter(task.Cluster, "log_destination")), "csvlog"):
					return nil
				case task.Cluster.IsSubscriber():
					return instance.ErrUnsettled
				}
				return ensureTable(ctx, pg)
			})
		},
	}
}

func ensureTable(ctx context.Context, pg *control.Handle) error {
	conn, err := pg.Connect(ctx, "postgres")
	if err != nil {
		return err
	}

	var missing bool // Connect falls back to template1, from which the table would spread
	err = conn.QueryRow(ctx, "select current_database() = 'postgres' and to_regclass('public.postgres_log') is null").
		Scan(&missing)
	if missing {
		_, err = conn.Exec(ctx, createTable) // several statements in one message are one transaction
	}
	return errors.Join(err, conn.Close(ctx))
}
