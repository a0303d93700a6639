package autovacuum

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/share"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

const (
	// turnTime is how long a session begins new statements. It then ends, and the instance rests for as long.
	turnTime = 2 * time.Second
	// maxTurnTime is how long one statement keeps the other instances of the host waiting.
	maxTurnTime = 30 * time.Second
	// retryTime is the first wait for a checkpoint, or for tables that were in use.
	retryTime = 15 * time.Second
	// disabledInterval is the time between checks whether autovacuum has been turned on.
	disabledInterval = 10 * time.Minute
	// crashDelay follows two interrupted recounts in a row, and doubles with each further one.
	crashDelay   = 5 * time.Minute
	maxDoublings = 8
)

// A recount rebuilds the counters of one primary. It works in rounds, each through all stages, until one has postponed
// nothing. It may be abandoned at any time: the next one skips the tables that are done.
type recount struct {
	pg        *control.Handle
	turns     *share.Slots // of the host
	thin      bool         // a thin clone
	inherited bool         // the data comes from an upgrade, restore or clone
	announce  func(severity model.Severity, kind model.EventKind, message string)

	note      note
	progress  Progress
	announced bool
	rounds    int
	round     round
}

type round struct {
	visits    []visit // that remain
	postponed bool
	failed    int    // tables
	failure   string // of the last of them
}

// A visit is one stage in one database.
type visit struct {
	stage    stage
	database string
	after    int64 // OID of the last table that was tried
}

// step does a short piece of the work, and returns the time until the next, or 0 at the end.
func (r *recount) step(ctx context.Context) (time.Duration, error) {
	release, err := r.turns.Acquire(ctx, r.pg.Name)
	if err != nil {
		return 0, err
	}
	defer release()
	overdue := time.AfterFunc(maxTurnTime, release)
	defer overdue.Stop()

	if len(r.round.visits) == 0 {
		return r.beginRound(ctx)
	}

	began := time.Now()
	r.continueVisit(ctx)
	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case len(r.round.visits) > 0:
		return min(time.Since(began), turnTime), nil
	case r.round.postponed:
		return backoff.Delay(r.rounds, retryTime, time.Hour), nil
	default:
		return 0, r.finish()
	}
}

// beginRound plans the visits, if there is anything to recount and the time for it has come.
func (r *recount) beginRound(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := connect(ctx, r.pg, "postgres")
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)

	s, err := readServer(ctx, conn, r.pg)
	if err != nil {
		return 0, err
	}
	s.untouched = s.untouched && !r.inherited
	r.note = readNote(r.pg).updated(s)
	r.progress.Running = s.enabled && !r.note.Done
	if r.note.Done {
		return 0, r.note.write(r.pg)
	}
	if wait := r.note.waitTime(s); wait > 0 {
		return wait, nil
	}

	databases, err := listDatabases(ctx, conn)
	if err != nil {
		return 0, err
	}
	r.rounds++
	r.round = round{}
	for _, stage := range []stage{analyzeChanged, analyzeOthers, vacuumUncounted} {
		for _, database := range databases {
			r.round.visits = append(r.round.visits, visit{stage: stage, database: database})
		}
	}
	return time.Millisecond, r.note.write(r.pg)
}

// waitTime returns a positive duration if the recount must not begin yet.
func (n note) waitTime(s server) time.Duration {
	switch {
	case !s.enabled:
		return disabledInterval
	case !s.flushed:
		return retryTime
	case n.Interrupted > 1: // a table whose ANALYZE crashes PostgreSQL must not cause one failover after another
		return crashDelay<<min(n.Interrupted-2, maxDoublings) - s.now.Sub(n.Since)
	default:
		return 0
	}
}

// continueVisit takes one turn. Trouble with a table or database holds up no other.
func (r *recount) continueVisit(ctx context.Context) {
	v := &r.round.visits[0]
	before := v.after
	ended := false
	err := inYieldingSession(ctx, r.pg, v.database, func(ctx context.Context, conn *pgx.Conn) (err error) {
		ended, err = r.visitTables(ctx, conn, v)
		return err
	})
	if err != nil {
		r.pg.Log.Info("recount for autovacuum was interrupted; will retry", "database", v.database,
			"error", fmt.Sprintf("%.300s", err))
		r.round.postponed = true
		ended = v.after == before
	}

	if ended {
		r.round.visits = r.round.visits[1:]
	}
}

// visitTables works for turnTime, and reports whether it has reached the last table.
func (r *recount) visitTables(ctx context.Context, conn *pgx.Conn, v *visit) (ended bool, err error) {
	began := time.Now()
	for {
		tables, err := listTables(ctx, conn, v.after, r.note.Since)
		if err != nil || len(tables) == 0 {
			return true, err
		}

		for _, t := range tables {
			v.after = t.oid
			if err := r.visitTable(ctx, conn, v, t); err != nil || time.Since(began) > turnTime {
				return false, err
			}
		}
	}
}

// visitTable returns only the errors that are worth another attempt, and counts the others.
func (r *recount) visitTable(ctx context.Context, conn *pgx.Conn, v *visit, t table) (err error) {
	if !filepath.IsLocal(t.path) { // just dropped
		return nil
	}
	t.visibility, err = readVisibility(r.pg.Files(), filepath.Join(r.pg.PGData(), t.path), r.note.Since)
	if err != nil || !t.isDue(v.stage, r.thin) {
		return err
	}

	if !r.announced {
		r.announced = true
		r.announce(model.SeverityInfo, model.EventAutovacuumRecounting,
			r.pg.Name+" is analyzing its tables, because autovacuum's counters do not survive a promotion, crash or upgrade")
	}

	sql := "analyze "
	count := &r.progress.Analyzed
	if v.stage == vacuumUncounted {
		sql = "vacuum (process_toast false, parallel 0) "
		count = &r.progress.Vacuumed
	}
	err = conn.PgConn().Exec(ctx, sql+t.name).Close()
	switch {
	case err == nil:
		*count++
	case isTransient(err):
		return err
	default:
		r.round.failed++
		// PostgreSQL's message may quote a row.
		r.round.failure = fmt.Sprintf("%.200s in database %.63s (SQLSTATE %.5s)", t.name, v.database, sqlState(err))
	}
	return nil
}

func (r *recount) finish() error {
	r.note.Done = true
	if err := r.note.write(r.pg); err != nil {
		return err
	}
	r.progress.Running = false

	severity := model.SeverityInfo
	message := fmt.Sprintf("%s has rebuilt autovacuum's counters (tables analyzed: %d, vacuumed: %d)", r.pg.Name,
		r.progress.Analyzed, r.progress.Vacuumed)
	if r.round.failed > 0 {
		severity = model.SeverityWarning
		message += fmt.Sprintf("; it failed on %d, last on %s", r.round.failed, untrusted.Line(r.round.failure))
	}
	if r.announced {
		r.announce(severity, model.EventAutovacuumRecounted, message)
	}
	return nil
}
