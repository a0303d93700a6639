package restore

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

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/process"
)

// replayer is the third step of an attempt, and the last of a live clone. It recovers files along a route, in a
// temporary server. Its fields are only input.
type replayer struct {
	workspace
	Postgres
	route
	baseFiles

	knownDamage string // describes what was wrong with the data when it was read from its instance
	unpromoted  bool   // recovery ends with a shutdown
	followed    bool   // standbys will replay the WAL that the temporary server writes
}

// recover starts PostgreSQL on the files, and waits until it has followed the route and is promoted. The
// caller must close the server. For the notes, see reviveDatabases.
func (p replayer) recover(ctx context.Context) (s *server, notes []string, err error) {
	p.report(datacopy.Progress{Step: stepReplay})
	if err := p.prepareEdits(p.dataDir, p.stop.Edits); err != nil {
		return nil, nil, err
	}
	s, err = p.startRecovery(ctx)
	if err != nil {
		return nil, nil, err
	}

	if err := s.awaitPromotion(ctx); err != nil {
		s.close()
		return s, nil, err
	}
	notes, err = s.reviveDatabases(ctx, p.stop.Edits.Overwritten)
	if err != nil {
		s.close()
	}
	return s, notes, err
}

// replay recovers the files, applies post to them, stops the server, and describes the point that it has reached.
func (p replayer) replay(ctx context.Context, post PostRestore) (reached string, err error) {
	server, notes, err := p.recover(ctx)
	if err != nil {
		return "", err
	}
	defer server.close()

	if err := server.retainWAL(ctx, post.Standbys); err != nil {
		return "", err
	}

	losses, err := p.settleLosses(ctx, server)
	if err != nil {
		return "", err
	}

	notes, err = p.checkDatabases(ctx, server, p.knownDamage+losses.text, notes)
	if err != nil {
		return "", err
	}
	if err := server.detach(ctx, post); err != nil {
		return "", err
	}

	var inUse fileNodes
	if post.Mask.File != "" {
		var masked []string
		masked, inUse, err = p.mask(ctx, server, post.Mask)
		if err != nil {
			return "", err
		}
		notes = append(masked, notes...)
	}

	reached, err = p.finish(ctx, server, notes)
	if err == nil && post.Mask.File != "" {
		err = p.removeRemnants(ctx, inUse)
	}
	if err != nil {
		return "", err
	}
	if err := losses.removeStaleMaps(); err != nil {
		return "", err
	}
	return reached + losses.text, p.sync(ctx)
}

// sync makes the files durable, which the temporary server does not. Until then nothing uses them but another attempt,
// which hashes them again.
func (p replayer) sync(ctx context.Context) error {
	p.report(datacopy.Progress{Step: "syncing the files"})
	dirs := slices.Collect(maps.Keys(p.space.WithLinks(p.dataDir)))
	err := datacopy.SyncAll(ctx, dirs)
	if err == nil || ctx.Err() != nil {
		return err
	}

	for _, dir := range dirs {
		err = errors.Join(err, emptyDir(dir))
	}
	return fmt.Errorf("sync the restored files: %w", err)
}

// finish stops a server that has recovered the files, and describes the point that it has reached.
func (p replayer) finish(ctx context.Context, server *server, notes []string) (string, error) {
	if err := server.stop(ctx); err != nil {
		return "", err
	}

	end, err := p.finishRecovery(ctx)
	if err := errors.Join(err, p.finishEdits(p.dataDir, p.stop.Edits)); err != nil {
		return "", err
	}
	notes = append(notes, p.describeBadPacks()...)
	return describeEnd(end, p.stop, server.commit, notes)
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

func (p Postgres) runTool(ctx context.Context, name string, args ...string) error {
	return p.runToolWith(ctx, session.ToolOptions, name, args...)
}

// runToolWith runs a client program whose sessions get the given options, as in PGOPTIONS.
func (p Postgres) runToolWith(ctx context.Context, options, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(p.Bin, name), args...)
	cmd.Env = append(os.Environ(), "LANGUAGE=C", "PGOPTIONS="+options+" -c client_min_messages=error")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %.500s", name, err, strings.Join(strings.Fields(string(output)), " "))
	}
	return nil
}

// recoverySettings returns what makes a config.Sandbox recover along the route.
func (p replayer) recoverySettings() map[string]string {
	buffers := replayBuffers(config.SharedBuffers(p.Parameters), process.Memory(os.Getpid()).LeftBytes)
	settings := map[string]string{
		"hot_standby":     "off",
		"lc_messages":     "C",
		"log_timezone":    "UTC",
		"log_checkpoints": "off",
		"wal_log_hints":   "on",
		"wal_recycle":     "off",
		"huge_pages":      "off", // they are set aside for the instances
		"shared_buffers":  fmt.Sprint(buffers>>10, "kB"),

		"checkpoint_completion_target": "0", // WAL is removed only at the end of a restartpoint
	}
	maps.Copy(settings, p.targetSettings())
	return settings
}

// replayBuffers returns the bytes of shared_buffers for a recovery. Its cluster may be running on the same host.
func replayBuffers(ofCluster, memoryLeft int64) int64 {
	const least = 128 << 20 // PostgreSQL's default
	return max(min(ofCluster, memoryLeft/4), least)
}

// targetSettings returns the settings that make recovery follow the route.
func (p replayer) targetSettings() map[string]string {
	if p.stop.End == 0 { // all WAL is in pg_wal
		return map[string]string{"restore_command": "false", "recovery_target_timeline": "current"}
	}
	timeline := fmt.Sprint(p.wal.History.Parent().Timeline) // in decimal: a leading zero would mean octal
	command := slices.Concat([]string{p.binary, "wal", "get"}, p.from.walOptions(),
		[]string{"--timeline", timeline, "--last", p.wal.Segment(p.stop.End - 1)})
	return map[string]string{
		"restore_command":          p.spool.restoreCommand(p.dataDir, config.ShellCommand(command...)+" %f %p"),
		"recovery_target_timeline": timeline,
		"recovery_target_action":   "promote",
		// An exclusive target would need the next record, which may not be archived.
		"recovery_target_lsn":       p.stop.Start.String(),
		"recovery_target_inclusive": "on",
	}
}

// finishRecovery corrects the history of the timeline that recovery has created, and returns where it forked.
func (p replayer) finishRecovery(ctx context.Context) (model.TimelineSwitch, error) {
	data, err := control.ReadControlData(ctx, p.Bin, p.dataDir)
	if err != nil {
		return model.TimelineSwitch{}, err
	}

	path := filepath.Join(p.dataDir, "pg_wal", wal.HistoryName(data.Timeline))
	text, err := os.ReadFile(path)
	h, parseErr := model.ParseHistory(string(text))
	if err := errors.Join(err, parseErr, p.spool.close(), os.RemoveAll(filepath.Join(p.dataDir, NotesDir))); err != nil {
		return model.TimelineSwitch{}, err
	}

	h = reachedHistory(h)
	if p.followed {
		if err := blankHistories(filepath.Dir(path), h.Parent().Timeline, data.Timeline); err != nil {
			return model.TimelineSwitch{}, err
		}
	}

	text = nil
	for _, s := range h {
		text = fmt.Appendf(text, "%d\t%s\trestored by pgctl\n", s.Timeline, s.End)
	}
	return h.Parent(), errors.Join(control.WriteDurable(path, text), durable.SyncDirs(p.dataDir))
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
