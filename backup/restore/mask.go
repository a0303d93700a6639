package restore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// thinAnalyzeLimit is the size in bytes of the largest table that is analyzed in a thin clone. ANALYZE sets hint bits,
// so the clone would no longer share the pages that it reads.
const thinAnalyzeLimit = 8 << 20

// Mask is a psql script that runs after recovery. The zero value means none.
type Mask struct {
	File     string `json:"file"`
	Database string `json:"database"` // in which it begins
	User     string `json:"user"`     // with whose rights

	KeepOldRows bool `json:"keepOldRows,omitempty"` // the tables that it uses are not rewritten
}

// maskLogin exists while a mask runs. It logs in for Mask.User, which may be unable to, and has no other
// rights. So the code of the masked tables gains nothing by changing its role.
const maskLogin = "pgctl_mask"

// createMaskLoginSQL takes maskLogin and the quoted user. The settings override those of a database, like
// session.ToolOptions. Without row_security, a policy makes the mask fail instead of hiding rows from it.
const createMaskLoginSQL = `drop role if exists %[1]s;
	create role %[1]s login in role %[2]s;
	alter role %[1]s set role = %[2]s;
	alter role %[1]s set row_security = off;
	alter role %[1]s set default_transaction_read_only = off;
	alter role %[1]s set statement_timeout = 0;
	alter role %[1]s set idle_session_timeout = 0;
	alter role %[1]s set temp_file_limit = -1`

// maskError is a failure of the mask itself, which another backup or repository would not avoid.
type maskError struct{ error }

func (e maskError) Unwrap() error { return e.error }

// mask runs the user's script, and then replaces the files that have the real rows, and what PostgreSQL has derived
// from those. It does that in every database, since a script can connect to any. It returns notes for the result, and
// the input of removeRemnants.
func (p replayer) mask(ctx context.Context, s *server, script Mask) (notes []string, inUse fileNodes, err error) {
	prepared, err := s.rollBackPrepared(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := p.runMask(ctx, s, script); err != nil {
		return nil, nil, err
	}

	if script.KeepOldRows {
		notes = append(notes, "the files still have the real rows")
	}
	if prepared > 0 {
		notes = append(notes, fmt.Sprintf("%d of the source's prepared transactions were rolled back", prepared))
	}
	if p.reflinked {
		notes = append(notes, "large tables have no statistics until you run ANALYZE")
	}

	p.report(datacopy.Progress{Step: "rewriting tables, statistics and materialized views"})
	databases, err := s.sharedQuery(ctx, openDatabasesSQL)
	if err != nil {
		return nil, nil, err
	}
	inUse = fileNodes{}
	for n, database := range databases {
		conn, err := s.session(ctx, database)
		if err != nil {
			return nil, nil, err
		}
		s.adoptRegion(ctx, conn)
		empty, err := p.renewDatabase(ctx, conn, script, n == 0)
		if err == nil {
			err = inUse.add(ctx, conn)
		}
		if err := errors.Join(err, conn.Close(ctx)); err != nil {
			return nil, nil, maskError{fmt.Errorf("failed to remove the real rows from database %s: %w", database, err)}
		}

		if len(empty) > 0 {
			notes = append(notes, fmt.Sprintf("failed to refresh %d of the materialized views in %s, now unpopulated: %s",
				len(empty), database, strings.Join(empty, ", ")))
		}
	}

	// The shutdown checkpoint then has a segment to itself.
	_, err = s.sharedQuery(ctx, "select pg_switch_wal()::text")
	return notes, inUse, err
}

// renewDatabase does the work that follows a mask in one database, and if shared is true, in the shared catalogs. It
// returns the materialized views that it could only empty.
func (p replayer) renewDatabase(ctx context.Context, conn *pgx.Conn, script Mask, shared bool) ([]string, error) {
	if err := awaitSolitude(ctx, conn); err != nil {
		return nil, err
	}
	catalogs, err := listTables(ctx, conn, changedCatalogsSQL, shared)
	if err != nil {
		return nil, err
	}

	if !script.KeepOldRows {
		tables, err := listTables(ctx, conn, usedTablesSQL)
		if err != nil {
			return nil, err
		}
		if err := rewrite(ctx, conn, tables); err != nil {
			return nil, err
		}
	}

	analyzeLimit := int64(math.MaxInt64)
	if p.reflinked {
		analyzeLimit = thinAnalyzeLimit
	}
	empty, err := renewDerived(ctx, conn, analyzeLimit)
	if err != nil {
		return nil, err
	}
	return empty, rewrite(ctx, conn, catalogs)
}

// runMask runs the user's script while only this job can reach the server. One that has failed is not tried again.
func (p replayer) runMask(ctx context.Context, s *server, script Mask) (err error) {
	p.report(datacopy.Progress{Step: "running the mask"})
	conn, err := s.sharedSession(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	var exists bool
	err = conn.QueryRow(ctx, "select exists (select from pg_roles where rolname = $1)", script.User).Scan(&exists)
	if err != nil {
		return err
	}
	if !exists {
		return maskFailure(fmt.Sprintf("role %q does not exist; set spec.clone.maskUser", script.User))
	}

	// The mask may set passwords of its own.
	if _, err := conn.Exec(ctx, "update pg_authid set rolpassword = null where rolpassword is not null"); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, fmt.Sprintf(createMaskLoginSQL, maskLogin, session.Quote(script.User))); err != nil {
		return err
	}
	if err := withoutRollbacks(ctx, conn, func() error { return p.runMaskScript(ctx, s, script) }); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, "drop role "+maskLogin); err != nil {
		return maskError{err}
	}
	return nil
}

// withoutRollbacks fails if any session rolls a transaction back during run. psql reports no error when \connect does
// that, or when a script has turned ON_ERROR_STOP off, although the real rows remain.
func withoutRollbacks(ctx context.Context, conn *pgx.Conn, run func() error) error {
	before, err := countRollbacks(ctx, conn)
	if err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}

	after, err := countRollbacks(ctx, conn)
	if err == nil && after != before {
		return maskFailure(`a transaction was rolled back; commit before each \connect, and let no statement fail`)
	}
	return err
}

// countRollbacks first waits for the other sessions to end, since they report their counts only then.
func countRollbacks(ctx context.Context, conn *pgx.Conn) (count int64, err error) {
	if err := awaitSolitude(ctx, conn); err != nil {
		return 0, err
	}
	err = conn.QueryRow(ctx, "select sum(xact_rollback)::bigint from pg_stat_database").Scan(&count)
	return count, err
}

func (p replayer) runMaskScript(ctx context.Context, s *server, script Mask) error {
	const noSession, scriptFailed = 2, 3 // psql's exit statuses
	// Results have rows that are not masked yet. psql would roll back an open transaction, and report success.
	err := p.runToolWith(ctx, "", "psql", "--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=verbose",
		"--output", os.DevNull, "--file", script.File, "--command=commit",
		"--host", s.dir, "--username", maskLogin, script.Database)

	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case exited && exit.ExitCode() == scriptFailed:
		_, reason, _ := strings.Cut(err.Error(), script.File+":")
		return maskFailure(fmt.Sprintf("line %s (it ran as %s)", withoutRows(reason), script.User))
	case exited && exit.ExitCode() == noSession: // the cause stays hidden, since its details can quote rows
		return maskError{fmt.Errorf("the mask has no session as %s: %s", script.User, withoutRows(err.Error()))}
	case exited:
		return errors.New(withoutRows(err.Error()))
	}
	return err
}

// verboseError matches an error as psql prints it with its SQLSTATE, and all the fields that follow its message.
var verboseError = regexp.MustCompile(`\b(ERROR|FATAL|PANIC): (\w{5}): (.*?)(?: (?:LINE \d+|[A-Z][A-Z ]{3,}):.*)?$`)

// withoutRows reduces the error in psql's output to a message that quotes no row.
func withoutRows(output string) string {
	return verboseError.ReplaceAllStringFunc(output, func(whole string) string {
		part := verboseError.FindStringSubmatch(whole)
		return fmt.Sprintf("%s: %s (SQLSTATE %s)", part[1], redact.Message(part[2], part[3]), part[2])
	})
}

func maskFailure(reason string) error {
	return maskError{model.PermanentFailure(errors.New("the mask has failed, so the copy stays closed: " + reason))}
}

// adoptRegion gives a session the source's session.Regional settings, unless its database has its own.
func (s *server) adoptRegion(ctx context.Context, conn *pgx.Conn) {
	const sql = "select set_config(name, $2, false) from pg_settings where lower(name) = $1 and source <> 'database'"
	for name, value := range s.source {
		if name := strings.ToLower(name); slices.Contains(session.Regional(), name) {
			_, _ = conn.Exec(ctx, sql, name, value) // this host may lack a locale
		}
	}
}

// renewDerived replaces the statistics and the rows of the materialized views in a database. It returns the views that
// it could only empty. Their errors are dropped, since they can quote rows.
// Tables of more than analyzeLimit bytes, with their partitions, are left without statistics.
func renewDerived(ctx context.Context, conn *pgx.Conn, analyzeLimit int64) (empty []string, err error) {
	// ANALYZE would keep those of a table that is now empty, and of a column whose statistics target is 0.
	// Only a transaction that the mask has prepared can hold a lock, and it would never release it.
	_, err = conn.Exec(ctx, "set lock_timeout = '10s'; delete from pg_statistic; delete from pg_statistic_ext_data")
	if err != nil {
		return nil, err
	}

	var tables []string
	err = conn.QueryRow(ctx, `select
		array(select oid::regclass::text from pg_class where relkind = 'm' and relispopulated order by oid),
		array(select oid::regclass::text from pg_class where relkind in ('r', 'p') and not relispartition
			and coalesce((select sum(pg_relation_size(relid)) from pg_partition_tree(oid)), pg_relation_size(oid))
				<= $1::bigint)`, analyzeLimit).
		Scan(&empty, &tables)
	if err != nil {
		return nil, err
	}

	// All are emptied first, so that none can get real rows from another, not even through a function.
	for _, view := range empty {
		if _, err := conn.Exec(ctx, "refresh materialized view "+view+" with no data"); err != nil {
			return nil, err
		}
	}
	for _, table := range tables {
		_, _ = conn.Exec(ctx, "analyze "+table) // statistics that are missing reveal nothing
	}

	refresh := func(view string) bool {
		_, err := conn.Exec(ctx, "set local search_path = public; refresh materialized view "+view+"; analyze "+view)
		return err == nil
	}
	for before := -1; before != len(empty); {
		before = len(empty)
		empty = slices.DeleteFunc(empty, refresh)
	}
	return empty, conn.Ping(ctx)
}
