package restore

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/collation"
	"github.com/pgctl/pgctl/postgres/config"
)

// foundCorruption is the exit status of pg_amcheck if a relation has failed its check.
const foundCorruption = 2

// FailedAmcheck is in the error of a drill that has ended with that status. Only the text gets to the daemon.
const FailedAmcheck = "pg_amcheck: exit status 2"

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
	j, err := newRestorer(d.Postgres, Layout{}, progress)
	if err != nil {
		return err
	}

	j.Goal = d.Goal
	j.onlyBackup = d.Backup
	j.fillsGaps = true
	j.space.Clones = d.BesideClones
	j.peers = d.Peers
	j.Pair, err = j.OpenReachable()
	if err != nil {
		return err
	}

	watched, end := j.watch(ctx)
	result, err := j.drill(watched, d.Peers)
	err = end(err)

	if f, isBad := j.blame(ctx, err); isBad {
		j.findings = append(j.findings, f)
	}
	if err == nil {
		proof := j.chosen.NextVerdict("")
		_ = j.Repository.StoreVerdicts(map[string]model.Verdict{result.Backup: proof}) // a check catches up
		report(repository.CatalogUpdate{Proven: proof.At, Timing: j.timing})
	}
	return j.Repository.ReportCatalog(report, result, j.withFindings(err))
}

func (j *restorer) drill(ctx context.Context, peers []datacopy.Peer) (result repository.Summary, err error) {
	began := time.Now()
	r, err := j.prepare(ctx)
	if err != nil {
		return result, err
	}
	result = r.backup.Summary()
	planned := time.Now()

	if err := j.Repository.VerifyManifest(r.backup); err != nil {
		return result, err
	}

	pgdata := filepath.Join(j.dir, "pgdata")
	if _, err := j.extract(ctx, r.backup, pgdata, false); err != nil {
		return result, err
	}
	// The proof must not depend on the donors of blocks.
	if err := j.RepairPacks(ctx, j.badPacks, pgdata, j.peers); err != nil {
		return result, err
	}
	server, notes, err := j.recover(ctx, pgdata, r)
	if err != nil {
		return result, err
	}
	defer server.close()
	recovered := time.Now()

	notes, err = j.compare(ctx, server, pgdata, r, peers, notes)
	if err != nil {
		return result, err
	}
	notes, err = j.amcheck(ctx, server, notes)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == foundCorruption &&
		!r.backup.Checked.Proven() { // otherwise the fault has come with later WAL, as it has to the source
		err = wrongDataError{err}
	}
	if err != nil {
		return result, err
	}

	checked := time.Now() // the rest is part of a restore again
	notes, err = j.checkDatabases(ctx, server, r, notes)
	if err != nil {
		return result, err
	}
	result.Reached, err = j.finish(ctx, server, pgdata, r, notes)

	if len(j.badPacks) == 0 {
		replayedShare := float64(r.stop.Replayed.Span) / float64(r.stop.Read.Span)
		j.timing = model.RestoreTiming{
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
func (j *restorer) amcheck(ctx context.Context, s *server, notes []string) ([]string, error) {
	j.report(datacopy.Progress{Step: "running pg_amcheck"})
	args := []string{"--all", "--install-missing", "-h", s.dir, "-U", config.AgentRole}
	failure := j.runTool(ctx, "pg_amcheck", args...)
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
	return append(notes, note), j.runTool(ctx, "pg_amcheck", append(args, "--no-dependent-indexes")...)
}
