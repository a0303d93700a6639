package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/collation"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// SpoolDir is the directory inside the data directory in which restore_command keeps prefetched WAL.
const SpoolDir = "pgctl_prefetch"

// restore recovers a backup up to the target. A restore leaves the cleanly stopped data directory of a primary in dir.
// A drill checks the result with pg_amcheck instead, and leaves files for the caller to delete.
func (j *job) restore(ctx context.Context) (result Update, err error) {
	r, err := j.plan(ctx)
	if err != nil {
		return result, err
	}
	if err := j.clearRelocated(r.stop.Edits); err != nil {
		return result, err
	}
	if j.Object != nil {
		return j.restoreObject(ctx, r)
	}

	pgdata := j.dir
	result.Backup = r.backup.ID
	if j.Action == ActionVerify {
		pgdata = filepath.Join(j.dir, "pgdata")
		manifest, err := j.repository.Get(r.backup.dir() + "/manifest.yaml") // which a recovery by hand applies
		if err != nil {
			return result, err
		}
		_ = manifest.Close() // Get has verified it
	}

	result.Size = r.backup.Size
	result.Damage = r.backup.Damage
	result.Fetched, err = j.extract(ctx, r.backup, pgdata, j.Standby)
	if err != nil {
		return result, err
	}

	if j.Standby {
		return result, control.WriteDurable(filepath.Join(pgdata, "standby.signal"), nil)
	}
	result.Reached, err = j.replay(ctx, pgdata, r)
	return result, err
}

// recover starts PostgreSQL on the base backup in pgdata, and waits until it has followed a route and is promoted. The
// caller must close the server. For the notes, see reviveDatabases.
func (j *job) recover(ctx context.Context, pgdata string, r route) (s *server, notes []string, err error) {
	j.report(Update{Progress: StepReplay})
	if err := j.prepareEdits(pgdata, r.stop.Edits); err != nil {
		return nil, nil, err
	}
	s, err = j.startRecovery(ctx, pgdata, r)
	if err != nil {
		return nil, nil, err
	}

	if err := s.awaitPromotion(ctx); err != nil {
		s.close()
		return s, nil, err
	}
	notes, err = s.reviveDatabases(ctx, r.stop.Edits.Overwritten)
	if err != nil {
		s.close()
	}
	return s, notes, err
}

// replay recovers the base backup in pgdata along a route, and describes the point that it has reached.
func (j *job) replay(ctx context.Context, pgdata string, r route) (reached string, err error) {
	server, notes, err := j.recover(ctx, pgdata, r)
	if err != nil {
		return "", err
	}
	defer server.close()

	if j.Action == ActionVerify {
		notes, err = j.amcheck(ctx, server, notes)
		if err != nil {
			return "", err
		}
	} else {
		if err := server.detach(ctx, j); err != nil {
			return "", err
		}
		if j.MaskFile != "" {
			if err := j.mask(ctx, server); err != nil {
				return "", err
			}
		}
	}
	if err := server.stop(ctx); err != nil {
		return "", err
	}

	end, err := j.finishRecovery(ctx, pgdata)
	if err := errors.Join(err, j.finishEdits(pgdata, r.stop.Edits)); err != nil {
		return "", err
	}
	return describeEnd(end, r.stop, server.commit, notes)
}

// amcheck checks the restored data, and adds to the notes what it had to leave out. An index that is out of order for
// this host's collations says nothing about the backup: a restored primary rebuilds it.
func (j *job) amcheck(ctx context.Context, s *server, notes []string) ([]string, error) {
	j.report(Update{Progress: "running pg_amcheck"})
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

// mask runs the user's script while only this job can reach the server. A script that has failed is not tried again.
func (j *job) mask(ctx context.Context, s *server) error {
	const scriptFailed = 3 // psql's exit status
	j.report(Update{Progress: "running the mask"})
	// Results and the details of errors have rows that are not masked yet. psql would roll back an open transaction, and
	// report success.
	err := j.runTool(ctx, "psql", "--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse",
		"--output", os.DevNull, "--file", j.MaskFile, "--command=commit",
		"--host", s.dir, "--username", config.AgentRole, j.MaskDatabase)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == scriptFailed {
		j.recovered = true
		_, reason, _ := strings.Cut(err.Error(), j.MaskFile+":")
		return impossible(fmt.Errorf("the mask has failed, so the copy stays closed: line %s", reason))
	}
	return err
}

// describeEnd returns where a recovery has forked, or an error if that is not at its stop, which a copy lacks. logged
// is the time of the last commit according to PostgreSQL's log.
func describeEnd(fork model.TimelineSwitch, stop archive.Stop, logged string, notes []string) (string, error) {
	text := fmt.Sprintf("LSN %s on timeline %d", fork.End, fork.Timeline)
	switch {
	case stop.End != 0 && fork != model.TimelineSwitch{Timeline: stop.Timeline, End: stop.End}:
		return "", fmt.Errorf("recovery has ended at %s instead of LSN %s on timeline %d", text, stop.End, stop.Timeline)
	case !stop.LastCommit.IsZero():
		text += ", last commit at " + stop.LastCommit.Format(time.RFC3339Nano)
	case logged != "":
		text += ", last commit at " + logged
	default:
		text += ", with no commit since the backup began"
	}
	if len(notes) > 0 {
		text += fmt.Sprintf(" (%.400s)", strings.Join(notes, "; "))
	}
	return text, nil
}

func (j *job) checkVersion(b record) error {
	version, err := exec.Command(filepath.Join(j.Bin, "postgres"), "--version").Output()
	if err != nil {
		return err
	}

	major, _, _ := strings.Cut(b.Version, ".")
	if !strings.Contains(string(version), ") "+major+".") {
		return impossible(fmt.Errorf("backup %s needs PostgreSQL %s", b.ID, major))
	}
	return nil
}

// toolOptions override the defaults of a database in the sessions of PostgreSQL's programs.
const toolOptions = "-c role=none -c default_transaction_read_only=off -c statement_timeout=0"

func (j *job) runTool(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(j.Bin, name), args...)
	cmd.Env = append(os.Environ(), "PGOPTIONS="+toolOptions+" -c client_min_messages=error")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %.500s", name, err, strings.Join(strings.Fields(string(output)), " "))
	}
	return nil
}

// recoverySettings returns what makes a config.Sandbox recover along a route.
func (j *job) recoverySettings(r route) map[string]string {
	settings := map[string]string{
		"hot_standby":     "off",
		"lc_messages":     "C",
		"log_timezone":    "UTC",
		"log_checkpoints": "off",
		"wal_log_hints":   "on",
		"min_wal_size":    "2GB", // valid for every segment size
		"max_wal_size":    "2GB",
		"wal_recycle":     "off",
	}
	maps.Copy(settings, j.targetSettings(r))

	if j.Object != nil {
		settings["fsync"] = "off" // the data is thrown away
	} else if j.Thin != nil {
		settings["recovery_init_sync_method"] = "syncfs" // the files have only new metadata
	}
	return settings
}

// targetSettings returns the settings that make recovery follow a route.
func (j *job) targetSettings(r route) map[string]string {
	if r.stop.End == 0 { // all WAL is in pg_wal
		return map[string]string{"restore_command": "false", "recovery_target_timeline": "current"}
	}
	timeline := fmt.Sprint(r.wal.History.Parent().Timeline) // in decimal: a leading zero would mean octal
	return map[string]string{
		"restore_command": config.ShellCommand(j.binary, "wal", "get", "--repository", j.AccessFile, "--from", j.Path,
			"--timeline", timeline, "--last", r.wal.Segment(r.stop.End-1)) + " %f %p",
		"recovery_target_timeline": timeline,
		"recovery_target_action":   "promote",
		// An exclusive target would need the next record, which may not be archived.
		"recovery_target_lsn":       r.stop.Start.String(),
		"recovery_target_inclusive": "on",
	}
}

// finishRecovery corrects the history of the timeline that recovery has created, and returns where it forked.
func (j *job) finishRecovery(ctx context.Context, pgdata string) (model.TimelineSwitch, error) {
	data, err := control.ReadControlData(ctx, j.Bin, pgdata)
	if err != nil {
		return model.TimelineSwitch{}, err
	}

	path := filepath.Join(pgdata, "pg_wal", fmt.Sprintf("%08X.history", uint32(data.Timeline)))
	text, err := os.ReadFile(path)
	h, parseErr := model.ParseHistory(string(text))
	if err := errors.Join(err, parseErr, os.RemoveAll(filepath.Join(pgdata, SpoolDir))); err != nil {
		return model.TimelineSwitch{}, err
	}

	h = reachedHistory(h)
	text = nil
	for _, s := range h {
		text = fmt.Appendf(text, "%d\t%s\trestored by pgctl\n", s.Timeline, s.End)
	}
	return h.Parent(), errors.Join(control.WriteDurable(path, text), durable.SyncDirs(pgdata))
}

// reachedHistory removes the timelines that recovery did not reach. PostgreSQL names the target timeline as the parent
// even if it stopped on an ancestor, so that the switch points go backwards.
func reachedHistory(h model.TimelineHistory) model.TimelineHistory {
	end := h.Parent().End
	for i, s := range h {
		if s.End >= end {
			return append(h[:i:i], model.TimelineSwitch{Timeline: s.Timeline, End: end})
		}
	}
	return h
}

// CheckTablespaces returns an error if replaying the segment at path in pgdata would create a tablespace in a location
// that another data directory uses. Recovery would write into that one's files.
func CheckTablespaces(pgdata, path string) error {
	locations, err := archive.CreatedTablespaces(path, filepath.Join(pgdata, SpoolDir))
	if err != nil {
		return fmt.Errorf("look for new tablespaces: %v", err) // not %w: this is not the end of WAL
	}

	links, _ := filepath.Glob(filepath.Join(pgdata, "pg_tblspc", "*")) // well formed
	for _, location := range locations {
		entries, _ := os.ReadDir(location) // recovery reports a missing one
		used := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), "PG_") })
		own := slices.ContainsFunc(links, func(link string) bool {
			target, _ := os.Readlink(link)
			return target == location
		})
		if used && !own {
			return model.Errorf(model.CodeRefused,
				"the WAL creates a tablespace in %s, which may belong to another instance; "+
					"use a later backup, or restore on a host where that directory is empty", location)
		}
	}
	return nil
}
