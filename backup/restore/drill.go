package restore

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/collation"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// foundCorruption is the exit status of pg_amcheck if a relation has failed its check.
const foundCorruption = 2

// Drill is the job that recovers a backup, compares it with an instance, checks it with pg_amcheck, and stores its
// verdict. It leaves files for the caller to delete.
type Drill struct {
	Goal
	Postgres
	Backup string `json:"backup,omitempty"` // ID; the default is the newest
	// BesideClones makes the drill yield before the thin clones on its disk would be deleted.
	BesideClones bool `json:"besideClones,omitempty"`
	// Peers are the instances with one of which it is compared, in the order of preference.
	Peers []datacopy.Peer `json:"peers,omitempty"`
}

// Name implements backup.Job.
func (Drill) Name() string { return "drill" }

// Run implements backup.Job.
func (d Drill) Run(ctx context.Context, report func(repository.CatalogUpdate)) error {
	repository.RaiseMemoryLimit()
	progress := func(p datacopy.Progress) { report(repository.CatalogUpdate{Progress: p}) }
	w, err := newWorkspace(Layout{}, progress)
	if err != nil {
		return err
	}

	w = w.patient(ctx)
	w.space.Clones = d.BesideClones

	from := source{Location: d.Location}
	from.Pair, err = from.AwaitReachable(w.waiter)
	if err != nil {
		return err
	}

	j := &restorer{workspace: w, criteria: criteria{Goal: d.Goal, bin: d.Bin, onlyBackup: d.Backup, fillsGaps: true}}
	a := j.newAttempt(from)
	var result drillResult
	err = j.try(a, func(a *attempt) (err error) {
		watched, end := a.watch(ctx)
		result, err = a.drill(watched, d)
		return end(err)
	})

	if f, isBad := j.blame(ctx, a, err); isBad {
		j.findings = append(j.findings, f)
	}
	if w.waiter.HasWaited() { // the next restore need not meet an outage
		result.timing = model.RestoreTiming{}
	}
	if err == nil {
		proof := a.chooser.chosen.NextVerdict("")
		_ = from.Repository.StoreVerdicts(map[string]model.Verdict{result.Backup: proof}) // a check catches up
		report(repository.CatalogUpdate{Proven: proof.At, Timing: result.timing})
	}
	result.Findings = j.findings.result(err)
	return from.Repository.ReportCatalog(report, result.Summary, j.findings.explain(err))
}

// drillResult is what a drill has read and measured.
type drillResult struct {
	repository.Summary
	timing model.RestoreTiming // zero unless the drill was typical of a restore
}

func (a *attempt) drill(ctx context.Context, job Drill) (result drillResult, err error) {
	began := time.Now()
	r, err := a.prepare(ctx)
	if err != nil {
		return result, err
	}
	result.Summary = r.backup.Summary()
	planned := time.Now()

	if _, err := r.from.Repository.Manifest(r.backup); err != nil {
		return result, err
	}

	pgdata := filepath.Join(a.dir, "pgdata")
	options := extractOptions{dataDir: pgdata, keptWAL: r.replayRoom(), durable: true, peers: job.Peers}
	files, err := a.extract(ctx, r.backup, options)
	if err != nil {
		return result, err
	}
	// The proof must not depend on the donors of blocks.
	if err := r.from.RepairPacks(ctx, files.BadPacks, pgdata, job.Peers); err != nil {
		return result, err
	}
	p := replayer{workspace: a.workspace, Postgres: job.Postgres, route: r, baseFiles: files}
	server, notes, err := p.recover(ctx)
	if err != nil {
		return result, err
	}
	defer server.close()
	_ = a.spool.close()
	_ = datacopy.SyncAll(ctx, []string{a.dir}) // only for its time; the server may remove a file meanwhile
	recovered := time.Now()

	notes, err = p.compare(ctx, server, job.Peers, notes)
	if err != nil {
		return result, err
	}
	notes, err = p.amcheck(ctx, server, notes)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == foundCorruption {
		err = model.AsError(err).WithReasons(model.ErrAmcheck)
		if !r.backup.Checked.Proven() { // otherwise the fault has come with later WAL, as it has to the source
			err = wrongDataError{err}
		}
	}
	if err != nil {
		return result, err
	}

	// The rest is part of a restore again, except that known damage is no excuse.
	checked := time.Now()
	notes, err = p.checkDatabases(ctx, server, "", notes)
	if err != nil {
		return result, err
	}
	result.Reached, err = p.finish(ctx, server, notes)

	if len(files.BadPacks) == 0 {
		replayedShare := float64(r.stop.Replayed.Span) / float64(r.stop.Read.Span)
		result.timing = model.RestoreTiming{
			Fixed:  time.Since(checked),
			Size:   r.backup.Size,
			Data:   server.redoBegan.Sub(planned),
			WAL:    r.stop.Replayed,
			Verify: time.Duration(replayedShare * float64(planned.Sub(began))),
			Replay: recovered.Sub(server.redoBegan),
		}
	}
	return result, err
}

// amcheck checks the restored data, and adds to the notes what it had to leave out. An index that is out of order for
// this host's collations says nothing about the backup: a restored primary rebuilds it.
func (p replayer) amcheck(ctx context.Context, s *server, notes []string) ([]string, error) {
	p.report(datacopy.Progress{Step: "running pg_amcheck"})
	if err := s.secureAmcheck(ctx); err != nil {
		return nil, fmt.Errorf("failed to prepare for pg_amcheck: %w", err)
	}

	jobs := strconv.Itoa(min(runtime.GOMAXPROCS(0), datacopy.Workers()))
	args := []string{"--all", "--install-missing", "-h", s.dir, "-U", config.AgentRole, "--jobs", jobs}
	failure := p.runTool(ctx, "pg_amcheck", args...)
	if failure == nil {
		return notes, nil
	}

	conn, err := s.sharedSession(ctx)
	if err != nil {
		return nil, errors.Join(failure, err)
	}
	libraries, mismatch, err := collation.Compare(ctx, conn)
	if err = errors.Join(err, conn.Close(ctx)); err != nil || !mismatch {
		return nil, errors.Join(failure, err)
	}

	note := "only the tables have passed pg_amcheck; the indexes were built with other collation versions than this " +
		"host's " + libraries
	return append(notes, note), p.runTool(ctx, "pg_amcheck", append(args, "--no-dependent-indexes")...)
}

// secureAmcheck moves the extension to where pg_amcheck would install it, since a superuser must not call functions in
// a schema that a lesser role can write to.
func (s *server) secureAmcheck(ctx context.Context) error {
	const misplacedSQL = `select exists (select from pg_extension
		where extname = 'amcheck' and extnamespace <> 'pg_catalog'::regnamespace)`
	databases, err := s.rawDatabaseNames(ctx)
	if err != nil {
		return err
	}

	for _, database := range databases {
		conn, err := s.open(ctx, database, session.Inspection())
		if err != nil {
			continue // pg_amcheck will report it
		}

		var misplaced bool
		err = conn.QueryRow(ctx, misplacedSQL).Scan(&misplaced)
		if misplaced {
			_, err = conn.Exec(ctx, "alter extension amcheck set schema pg_catalog")
		}
		if err := errors.Join(err, conn.Close(ctx)); err != nil {
			return err
		}
	}
	return nil
}
