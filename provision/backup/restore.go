package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/archive"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// SpoolDir is the directory inside the data directory in which restore_command keeps prefetched WAL.
const SpoolDir = "pgctl_prefetch"

// restore recovers a backup up to the target. A restore leaves the cleanly stopped data directory of a primary in dir.
// A drill checks the result with pg_amcheck instead, and leaves files for the caller to delete.
func (j *job) restore(ctx context.Context) (result Update, err error) {
	b, history, err := j.choose()
	if err != nil {
		return result, err
	}
	pgdata := j.dir
	if result.Backup = b.ID; j.Action == ActionVerify {
		pgdata = filepath.Join(j.dir, "pgdata")
	}
	if err := j.extract(ctx, b, pgdata); err != nil {
		return result, err
	}
	if j.Standby {
		return result, errors.Join(control.WriteDurable(filepath.Join(pgdata, "standby.signal"), nil),
			exec.CommandContext(ctx, "sync", "--file-system", pgdata).Run())
	}
	result.Reached, err = j.replay(ctx, pgdata, history.Parent().Timeline)
	return result, err
}

// replay recovers the base backup in pgdata along a timeline, and describes the point that it has reached.
func (j *job) replay(ctx context.Context, pgdata string, timeline model.Timeline) (reached string, err error) {
	j.report(Update{Progress: "replaying WAL"})
	server, err := j.startRecovery(ctx, pgdata, timeline)
	if err != nil {
		return "", err
	}
	defer server.close()
	if err := server.awaitPromotion(ctx); err != nil {
		return "", err
	}
	if j.Action == ActionVerify {
		j.report(Update{Progress: "running pg_amcheck"})
		err = j.runTool(ctx, "pg_amcheck", "--all", "--install-missing", "-h", server.dir, "-U", config.AgentRole)
	} else {
		err = server.detach(ctx, j)
	}
	if err == nil {
		err = server.stop(ctx)
	}
	if err != nil {
		return "", err
	}
	end, err := finishRecovery(pgdata)
	reached = fmt.Sprintf("LSN %s on timeline %d", end.End, end.Timeline)
	if server.commit != "" {
		reached += ", last commit at " + server.commit
	}
	return reached, err
}

func (j *job) choose() (record, model.TimelineHistory, error) {
	all, err := j.repository.records()
	if err != nil {
		return record{}, nil, err
	}
	all = slices.DeleteFunc(all, func(b record) bool { return j.Backup != "" && b.ID != j.Backup })
	history, err := archive.LatestHistory(j.repository)
	if err != nil && len(all) > 0 {
		return record{}, nil, err
	}
	i, err := Choose(summaries(all), history, j.Target)
	if err != nil {
		return record{}, nil, err
	}
	version, err := exec.Command(filepath.Join(j.Bin, "postgres"), "--version").Output()
	if major, _, _ := strings.Cut(all[i].Version, "."); err == nil && !strings.Contains(string(version), ") "+major+".") {
		err = model.Errorf(model.CodeRefused, "backup %s needs PostgreSQL %s", all[i].ID, major)
	}
	return all[i], history, err
}

func (j *job) runTool(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(j.Bin, name), args...)
	// A database's defaults would apply to pg_amcheck's sessions.
	cmd.Env = append(os.Environ(), "PGOPTIONS=-c role=none -c default_transaction_read_only=off -c statement_timeout=0")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %.500s", name, err, strings.Join(strings.Fields(string(output)), " "))
	}
	return nil
}

// recoverySettings returns what makes a config.Sandbox recover to the target.
func (j *job) recoverySettings(timeline model.Timeline) map[string]string {
	get := []string{j.binary, "wal", "get", "--repository", j.AccessFile, "--from", j.Path}
	get = append(get, "--timeline", fmt.Sprint(timeline))
	if j.Action == ActionVerify {
		get = append(get, "--drill")
	}
	settings := map[string]string{
		"hot_standby": "off", "lc_messages": "C", "log_timezone": "UTC", "log_checkpoints": "off", "wal_log_hints": "on",
		"min_wal_size": "2GB", "max_wal_size": "2GB", "wal_recycle": "off", // valid for every segment size

		"restore_command":          config.ShellCommand(get...) + " %f %p",
		"recovery_target_timeline": fmt.Sprint(timeline), // in decimal: a leading zero would mean octal
		"recovery_target_action":   "promote",
	}
	if j.Action == ActionCopy { // all WAL is in pg_wal
		settings["restore_command"], settings["recovery_target_timeline"] = "false", "current"
	}
	if t := j.Target.Time; !t.IsZero() {
		settings["recovery_target_time"] = t.UTC().Format("2006-01-02 15:04:05.000000+00:00") // Z is rejected
	}
	if j.Target.LSN != 0 { // a position from pg_current_wal_lsn() is where the next record begins
		settings["recovery_target_lsn"], settings["recovery_target_inclusive"] = j.Target.LSN.String(), "off"
	}
	return settings
}

// finishRecovery corrects the history of the timeline that recovery has created, and returns where it forked.
func finishRecovery(pgdata string) (model.TimelineSwitch, error) {
	data, err := readControlData(pgdata)
	if err != nil {
		return model.TimelineSwitch{}, err
	}
	path := filepath.Join(pgdata, "pg_wal", fmt.Sprintf("%08X.history", uint32(data.Timeline)))
	text, err := os.ReadFile(path)
	h, parseErr := model.ParseHistory(string(text))
	if err := errors.Join(err, parseErr, os.RemoveAll(filepath.Join(pgdata, SpoolDir))); err != nil {
		return model.TimelineSwitch{}, err
	}
	h, text = reachedHistory(h), nil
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

func readControlData(pgdata string) (control.ControlData, error) {
	data, err := os.ReadFile(filepath.Join(pgdata, "global", "pg_control"))
	if err != nil {
		return control.ControlData{}, err
	}
	return control.ParseControlData(data)
}

// CheckTablespaces returns an error if replaying the segment at path in pgdata would create a tablespace in a location
// that another data directory uses. Recovery would write into that one's files. A drill may use no location at all.
func CheckTablespaces(pgdata, path string, drill bool) error {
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
		if drill || used && !own {
			return model.Errorf(model.CodeRefused,
				"the WAL creates a tablespace in %s, which may belong to another instance; "+
					"use a later backup, or restore on a host where that directory is empty", location)
		}
	}
	return nil
}
