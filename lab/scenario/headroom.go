package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

func headroomScenarios() []Scenario {
	return []Scenario{
		{
			Name: "connections leaked by the application", NoFailover: true, MaxGap: failoverGap,
			causes: codes{"connections-exhausted"}, fault: leakConnections(user),
		},
		{
			Name: "connections leaked by a superuser, daemon restarted", NoFailover: true, MaxGap: failoverGap,
			causes: codes{"connections-exhausted"}, victim: primaryRole, fault: leakConnections("postgres"),
		},
		{
			Name: "query killed for lack of memory, three times", NoFailover: true, MaxGap: 30 * time.Second,
			causes: codes{"memory-exhausted"}, spoils: true, fault: repeatGreedyQuery,
		},
		{
			Name: "transaction IDs used up behind a slot", NoFailover: true, MaxGap: 2 * time.Minute,
			causes: codes{"wraparound-reached"}, size: 1, fresh: true, spoils: true,
			settings:   "{wal_level: logical, autovacuum_naptime: 5s, log_min_messages: error}",
			extraPgctl: "    backup: {repository: none}\n", prepare: skipTransactionIDs, fault: useUpTransactionIDs,
		},
	}
}

// leakConnections has role take every connection that it can get for 16 s. Only the remedy ends the sessions.
func leakConnections(role string) fault {
	return func(ctx context.Context, r *run) error {
		stored, err := r.api.Password(ctx, r.cluster, role)
		if err != nil {
			return err
		}
		config := r.application.Copy()
		config.User = role
		config.Password = stored.Password

		var leaked []*pgx.Conn
		defer func() {
			for _, conn := range leaked {
				_ = conn.Close(ctx) // most have been terminated
			}
		}()
		for refusals := 0; refusals < 80; {
			if conn, err := pgx.ConnectConfig(ctx, config); err == nil {
				leaked = append(leaked, conn)
				continue
			}

			refusals++
			if role != user && refusals == 1 { // so the verdict is that of a daemon that found no connection left
				if err := r.exec(ctx, r.primaryHost(), "systemctl", "restart", "pgctl"); err != nil {
					return err
				}
			}
			if err := harness.Sleep(ctx, 200*time.Millisecond); err != nil {
				return err
			}
		}

		return r.remedyAndWrite(ctx)
	}
}

// remedyAndWrite runs the command that status prints, and waits until the application can write.
func (r *run) remedyAndWrite(ctx context.Context) error {
	if err := r.poll(ctx, "the remedy to succeed", r.runRemedy); err != nil {
		return err
	}
	return r.poll(ctx, "a write of the application", func(ctx context.Context) error {
		_, err := r.app(ctx, "select pg_current_xact_id()")
		return err
	})
}

func repeatGreedyQuery(ctx context.Context, r *run) error {
	for range 3 {
		var conn *pgx.Conn
		err := r.poll(ctx, "a session", func(ctx context.Context) (err error) {
			conn, err = r.connect(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if err := harness.ExhaustMemory(ctx, conn); err != nil {
			return err
		}
		if err := r.waitForWrites(ctx); err != nil {
			return err
		}
	}
	return r.waitForEvent(ctx, model.EventMemoryExhausted, harness.GreedyQuery)
}

// skipTransactionIDs stands for two billion transactions behind a forgotten slot. It leaves about 145,000 IDs.
func skipTransactionIDs(ctx context.Context, r *run) error {
	primary := r.before.primary
	if _, err := r.sql(ctx, primary, "select pg_create_logical_replication_slot('forgotten', 'pgoutput')"); err != nil {
		return err
	}
	paths, err := r.sql(ctx, primary, "show data_directory", "select setting from pg_config where name = 'BINDIR'")
	if err != nil {
		return err
	}
	data, bin, _ := strings.Cut(paths, "\n")

	if err := r.applyEdited(ctx, "numberOfInstances: 1", "numberOfInstances: 0"); err != nil {
		return err
	}
	script := fmt.Sprintf(`cd %s && test ! -e postmaster.pid && as="runuser -u %s --" &&
		$as %[3]s/pg_resetwal -x 2144337920 . && $as truncate -s 256K pg_xact/07FD &&
		$as %[3]s/postgres --single -D . postgres </dev/null`, data, r.osUser(), bin)
	err = r.poll(ctx, "pg_resetwal", func(ctx context.Context) error {
		return r.exec(ctx, primary.host, "sh", "-c", script)
	})
	if err != nil {
		return err
	}

	if err := r.applyEdited(ctx, "", ""); err != nil { // as it was
		return err
	}
	if _, err := r.waitForProblem(ctx, "wraparound-near"); err != nil {
		return err
	}

	// Otherwise each database that autovacuum visits frees a few IDs, which interrupts the outage.
	return r.poll(ctx, "autovacuum to freeze all that the slot allows", func(ctx context.Context) error {
		done, err := r.sql(ctx, primary,
			"select bool_and(datfrozenxid = catalog_xmin) from pg_database, pg_replication_slots")
		if err == nil && done != "t" {
			return errors.New("a database is older than the slot")
		}
		return err
	})
}

func useUpTransactionIDs(ctx context.Context, r *run) error {
	_, err := r.app(ctx, "set client_min_messages = error",
		"do $$ begin for n in 1..200000 loop perform pg_current_xact_id(); rollback; end loop; end $$")
	if !control.IsOutOfXIDs(err) {
		return errors.Join(errors.New("transaction IDs are left"), err)
	}
	if err := hold(ctx); err != nil {
		return err
	}
	return r.remedyAndWrite(ctx)
}
