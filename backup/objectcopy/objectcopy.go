// Package objectcopy copies a database or a table from a scratch instance into a running cluster, with pg_dump and
// pg_restore. It never overwrites: what has a name that is taken gets another. All renaming happens in the scratch
// instance beforehand, so that the dump is never edited.
package objectcopy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// Request says what to copy, and where.
type Request struct {
	Database string `json:"database"`
	Table    string `json:"table,omitempty"` // as in SQL, by default in public; empty for the whole database
	// Target is the result of control.Instance.ServeDumpSessions on the primary.
	Target string `json:"target"`
	// Staging is the name that a database has until it is complete. The caller must drop it after a failure.
	Staging string `json:"staging"`
}

// DumpRestore is one run. It changes the scratch instance.
type DumpRestore struct {
	Request
	// Source is the libpq connection string of the scratch instance, without a database. Connect connects to the same.
	Source  string
	Connect func(ctx context.Context, database string) (*pgx.Conn, error)

	Bin        string
	CheckSpace func(bytes int64) error // may refuse the copy
}

// Run describes what it has copied, under which name, and what it has left out. It fails before it changes the cluster
// if the object is missing or CheckSpace refuses. A later failure may leave the database Staging; a table is loaded in
// one transaction.
func (c DumpRestore) Run(ctx context.Context) (string, error) {
	if c.Table != "" {
		return c.copyTable(ctx)
	}
	return c.copyDatabase(ctx)
}

// Check returns an error if the request cannot succeed, whatever the backup holds.
func (r Request) Check(ctx context.Context) error {
	if r.Table == "" {
		return nil
	}
	conn, err := r.connectTarget(ctx, r.Database)
	if err != nil {
		return fmt.Errorf("a table needs its database in the cluster; without --table, that is restored too: %w", err)
	}
	return conn.Close(ctx)
}

func withDatabase(conninfo, database string) string {
	return conninfo + " dbname='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(database) + "'"
}

func (r Request) connectTarget(ctx context.Context, database string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(withDatabase(r.Target, database))
	if err != nil {
		return nil, err
	}
	return session.Open(ctx, config, session.Job())
}

// transfer pipes pg_dump into pg_restore, which fails on an archive that is cut short.
func (c DumpRestore) transfer(ctx context.Context, from, to string, dumpArgs, restoreArgs []string) error {
	command := func(tool string, args ...string) (*exec.Cmd, *bytes.Buffer) {
		cmd := exec.CommandContext(ctx, filepath.Join(c.Bin, tool), args...)
		messages := &bytes.Buffer{}
		cmd.Stderr = messages
		return cmd, messages
	}
	dump, dumpMessages := command("pg_dump", append(dumpArgs, "--format=custom", "--compress=0", "--no-subscriptions",
		"--dbname", withDatabase(c.Source, from))...)
	restore, restoreMessages := command("pg_restore", append(restoreArgs, "--exit-on-error",
		"--dbname", withDatabase(c.Target, to))...)

	reader, writer, err := os.Pipe()
	if err != nil {
		return err
	}
	dump.Stdout = writer
	restore.Stdin = reader
	if err := errors.Join(dump.Start(), restore.Start(), reader.Close(), writer.Close()); err != nil {
		return err
	}

	restoreErr := restore.Wait()
	dumpErr := dump.Wait()
	if restoreErr == nil {
		return nil
	}
	// Only first lines, since the others quote rows. If pg_restore has failed first, pg_dump has ended in silence.
	text, _, _ := strings.Cut(cmp.Or(firstError(dumpMessages, dumpErr), firstError(restoreMessages, restoreErr)), "\n")
	return errors.New(cmp.Or(text, "pg_restore: "+restoreErr.Error()))
}

func firstError(messages *bytes.Buffer, err error) string {
	if _, text, found := strings.Cut(messages.String(), ": error: "); found && err != nil {
		return strings.TrimPrefix(text, "could not execute query: ERROR:  ")
	}
	return ""
}

func (c DumpRestore) copyDatabase(ctx context.Context) (string, error) {
	scratch, err := c.Connect(ctx, "template1")
	if err != nil {
		return "", err
	}
	defer scratch.Close(ctx)

	var size, subscriptions int64
	err = scratch.QueryRow(ctx, `select pg_database_size(oid), (select count(*) from pg_subscription where subdbid = d.oid)
		from pg_database d where datname = $1`, c.Database).Scan(&size, &subscriptions)
	if err != nil {
		return "", err
	}
	if err := c.CheckSpace(size); err != nil {
		return "", err
	}

	rename := "alter database " + session.Quote(c.Database) + " rename to " + session.Quote(c.Staging)
	if _, err := scratch.Exec(ctx, rename); err != nil {
		return "", err
	}
	if err := c.transfer(ctx, c.Staging, "postgres", []string{"--create"}, []string{"--create"}); err != nil {
		return "", fmt.Errorf("failed to copy the database: %w", err)
	}

	name, err := c.publishDatabase(ctx)
	result := "restored database " + c.Database
	if name != c.Database {
		result += " as " + name + ", because its name is taken"
	}
	if subscriptions > 0 {
		result += "; left out: its subscriptions"
	}
	return result, err
}

// publishDatabase analyzes the staging database, and gives it the final name.
func (c DumpRestore) publishDatabase(ctx context.Context) (name string, err error) {
	if staged, err := c.connectTarget(ctx, c.Staging); err == nil {
		err = dropCopiedMaps(ctx, staged)
		_, _ = staged.Exec(ctx, "analyze") // or autovacuum does later
		_ = staged.Close(ctx)
		if err != nil {
			return "", err
		}
	}

	live, err := c.connectTarget(ctx, "postgres")
	if err != nil {
		return "", err
	}
	defer live.Close(ctx)

	taken, err := column(ctx, live, "select datname::text from pg_database")
	if err != nil {
		return c.Database, err
	}
	name = c.Database
	if slices.Contains(taken, name) {
		name = nameBeside(name, taken)
	}

	_, err = live.Exec(ctx, "select pg_terminate_backend(pid) from pg_stat_activity where datname = $1", c.Staging)
	if err != nil {
		return name, err
	}
	_, err = live.Exec(ctx, "alter database "+session.Quote(c.Staging)+" rename to "+session.Quote(name))
	return name, err
}

// dropCopiedMaps avoids model.StaleVisibilityMaps, since pg_restore cannot be given a strategy. It rewrites the tables
// that came from template0, which leaves them without visibility maps on all instances.
func dropCopiedMaps(ctx context.Context, conn *pgx.Conn) error {
	if !model.StaleVisibilityMaps.Affects(conn.PgConn().ParameterStatus("server_version")) {
		return nil
	}
	tables, err := column(ctx, conn, `select oid::regclass::text from pg_class
		where oid < 16384 and relkind = 'r' and not relisshared`) // FirstNormalObjectId
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, "vacuum full "+strings.Join(tables, ", "))
	return err
}

// nameBeside returns NAME_restored, or the first of NAME_restored_2 and so on that is not taken. It shortens NAME to
// keep within the 63 bytes of an identifier.
func nameBeside(name string, taken []string) string {
	suffix := "_restored"
	for n := 2; ; n++ {
		next := strings.ToValidUTF8(name[:min(len(name), 63-len(suffix))], "") + suffix
		if !slices.Contains(taken, next) {
			return next
		}
		suffix = fmt.Sprint("_restored_", n)
	}
}

func column(ctx context.Context, conn *pgx.Conn, sql string, args ...any) ([]string, error) {
	rows, _ := conn.Query(ctx, sql, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
