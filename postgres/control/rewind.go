package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/reserve"
	"github.com/pgctl/pgctl/system/userfs"
)

// ErrReinitRequired is wrapped by Rewind when the instance can rejoin only with a new base backup.
var ErrReinitRequired = errors.New("a new base backup is required")

// ErrNotRewound is wrapped by Rewind when pg_rewind was due to start but has not modified any data.
var ErrNotRewound = errors.New("the data directory is unchanged")

const (
	rewindKey = "pg_rewind" // key of the job
	// rewindPlanned is printed by pg_rewind --progress before it modifies anything.
	rewindPlanned = "need to copy"
)

// rewindingFile returns the path of the file that marks an incomplete rewind.
func (h *Handle) rewindingFile() string { return filepath.Join(h.Dir(), "rewinding") }

// rewoundFile returns the path of the file that marks a completed rewind. The caller may crash before it
// records the result, and a second pg_rewind would fail: the instance is not cleanly shut down and cannot
// recover without its source.
func (i *Instance) rewoundFile() string { return filepath.Join(i.Dir(), "rewound") }

// ClearRewound removes the mark of a completed rewind. Until then, Rewind does nothing.
func (i *Instance) ClearRewound() error { return remove(userfs.Own, i.rewoundFile()) }

// Rewind runs pg_rewind on the stopped instance and prepares it to start as a standby of source with the
// configuration f. After an unclean shutdown it runs crash recovery first. onStart is called just before
// pg_rewind modifies data; its error aborts the rewind. Once successful, Rewind does nothing until
// ClearRewound is called.
//
// model.CodeUnavailable means that the source is unreachable or has no checkpoint on its timeline yet, or
// that the disk lacks room, and the caller should retry. ErrReinitRequired is permanent. If ctx is done, pg_rewind
// keeps running; see HasJob and AbortJob.
func (i *Instance) Rewind(ctx context.Context, source config.Upstream, f config.Files, onStart func() error) error {
	if _, _, _, running := i.Processes.Find(i.PGData()); running {
		return model.Errorf(model.CodeConflict, "%s is running", i.Name).WithHint("stop it first")
	}

	if userfs.Own.Exists(i.rewindingFile()) {
		s, err := i.jobStatus()
		if err != nil {
			return err
		}
		if !i.canResumeRewind(s) {
			return fmt.Errorf("%w: an earlier rewind of %s was interrupted", ErrReinitRequired, i.Name)
		}
		return i.awaitRewind(ctx, f)
	}

	if ok, err := i.Exists(""); err != nil || !ok {
		return errors.Join(err, i.errIfAbsent(ok))
	}
	if userfs.Own.Exists(i.rewoundFile()) {
		return nil
	}

	source.Name = "pgctl-rewind"
	source.Bulk = true
	if err := i.checkRewindSource(ctx, source); err != nil {
		return err
	}
	if err := i.runCrashRecovery(ctx); err != nil {
		return err
	}
	if err := i.ensureTimelineCheckpoint(ctx); err != nil {
		return err
	}

	args := []string{
		"-D", i.PGData(), "--source-server=" + config.Conninfo(source), "--no-ensure-shutdown", "--progress",
	}
	plan, err := i.dryRunRewind(ctx, args)
	if err != nil {
		if sourceErr := i.checkRewindSource(ctx, source); sourceErr != nil { // the source failed; nothing was modified
			return sourceErr
		}
		return i.rewindError(err)
	}
	if err := i.checkRewindSpace(ctx, plan); err != nil {
		return err
	}

	if err := onStart(); err != nil {
		return err
	}
	rewind := job{key: rewindKey, dir: i.PGData(), tool: "pg_rewind", args: args}
	rewind.urgent = func() bool { return true } // commits may be waiting for this standby, or come to at any time
	err = i.startJob(ctx, rewind, func() error { return i.provide(i.rewindingFile(), []byte(source.Host)) })
	if err != nil {
		return err // the next call finds out whether pg_rewind has started
	}
	return i.awaitRewind(ctx, f)
}

// canResumeRewind reports whether the job is an unfinished rewind whose outcome can still be determined.
func (i *Instance) canResumeRewind(s jobStatus) bool {
	return s.key == rewindKey && (s.thisBoot || s.succeeded) && userfs.Own.Exists(i.rewindingFile())
}

// awaitRewind waits for pg_rewind, which this or an earlier daemon has started, and acts on its outcome.
func (i *Instance) awaitRewind(ctx context.Context, f config.Files) error {
	planned := false
	output := &process.LineWriter{OnLine: func(line []byte) {
		planned = planned || bytes.Contains(line, []byte(rewindPlanned))
	}}
	watched, end := reserve.Job{Files: i.Files(), Fragile: true}.Watch(ctx, i.PGData())
	s, err := i.awaitJob(watched, output)
	if cause := end(err); err != nil && errors.Is(cause, model.ErrNoSpace) {
		return errors.Join(fmt.Errorf("%w: %w", ErrReinitRequired, cause), i.AbortJob())
	}
	if err != nil {
		return err
	}

	failure := s.failure("pg_rewind")
	// A missing line alone proves nothing, since a write may have failed.
	disconnectedBeforePlan := !planned && connectionErrorPattern.MatchString(s.tail)
	dataUntouched := !s.hasOutput || disconnectedBeforePlan
	if failure != nil && dataUntouched {
		if err := remove(userfs.Own, i.rewindingFile()); err != nil {
			return err
		}
		return fmt.Errorf("%w; %w",
			model.Errorf(model.CodeUnavailable, "rewind of %s did not begin: %w", i.Name, failure), ErrNotRewound)
	}

	if missing := i.missingSegment(); failure == nil && missing != "" {
		failure = fmt.Errorf("%s needs WAL segment %s, which its source has removed", i.Name, missing)
	}
	if failure == nil {
		failure = i.checkRewound(ctx)
		if failure != nil && ctx.Err() != nil {
			return failure // the next call looks again
		}
	}
	if failure != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrReinitRequired, failure), remove(userfs.Own, i.jobFile()))
	}
	return i.finishRewind(ctx, f)
}

// missingSegment returns the first segment that a rewound instance needs but lacks, or "". pg_rewind deletes
// the segments that the source no longer has, while recovery starts at the redo point of the last common
// checkpoint, which may be far before the checkpoint record.
func (i *Instance) missingSegment() string {
	begin, checkpoint := i.readLabel(i.PGData())
	w, err := i.localWAL(0, nil)
	if begin == 0 || err != nil {
		return ""
	}
	size := model.LSN(w.segmentSize)
	for at := begin - begin%size; at <= checkpoint; at += size {
		name := wal.SegmentSuffix(at, w.segmentSize)
		if found, err := i.Files().Glob(filepath.Join(w.dir, "*"+name)); err == nil && len(found) == 0 {
			return name
		}
	}
	return ""
}

// dryRunRewind checks that a rewind is possible, and returns the line with rewindPlanned. It kills pg_rewind after
// that, because even a dry run would go on to fetch everything, including all WAL of the source.
func (i *Instance) dryRunRewind(ctx context.Context, args []string) (plan string, err error) {
	runCtx, cancel := context.WithCancel(ctx)
	defer cancel()

	output := &process.LineWriter{OnLine: func(line []byte) {
		if bytes.Contains(line, []byte(rewindPlanned)) {
			plan = string(line)
			cancel()
		}
	}}
	_, err = i.runTool(runCtx, i.PGData(), output, "pg_rewind", append(args, "--dry-run")...)
	if plan != "" {
		return plan, ctx.Err()
	}
	if err == nil { // pg_rewind considers only replayed WAL; the divergent WAL was only received
		err = fmt.Errorf("%w: pg_rewind found nothing to rewind although the timelines have diverged",
			ErrReinitRequired)
	}
	return "", err
}

// checkRewindSource verifies that source is a primary with a checkpoint on its current timeline. pg_rewind
// takes the timeline from the last checkpoint.
func (i *Instance) checkRewindSource(ctx context.Context, source config.Upstream) error {
	ctx, cancel := context.WithTimeout(ctx, 5*queryTimeout)
	defer cancel()
	conn, err := dialUpstream(ctx, source, session.Member())
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "%s cannot connect to its rewind source: %w", i.Name, err)
	}

	var ready bool
	err = conn.QueryRow(ctx, `select case when pg_is_in_recovery() then false else
		timeline_id = `+wal.TimelineSQL+` end
		from pg_control_checkpoint()`).Scan(&ready)
	if err := errors.Join(err, closeConn(conn)); err != nil {
		return model.Errorf(model.CodeUnavailable, "%s cannot query its rewind source: %w", i.Name, err)
	}
	if !ready {
		return model.Errorf(model.CodeUnavailable, "rewind source of %s has no checkpoint on its timeline yet", i.Name)
	}
	return nil
}

// runCrashRecovery starts an instance that was not shut down cleanly without an upstream, lets it replay its
// WAL, and stops it.
func (i *Instance) runCrashRecovery(ctx context.Context) error {
	control, err := i.ControlData(ctx)
	if err != nil || control.Clean() {
		return err
	}

	if err := i.StartDetached(ctx); err != nil {
		return err
	}
	var startup StartupMonitor
	err = i.wait(ctx, func() (bool, error) {
		o, err := i.Observe(ctx)
		if o.State == Starting && startup.StalledFor(i, clock.SinceBoot()) > 0 {
			return true, nil
		}
		if o.State == Down {
			return false, model.Errorf(model.CodeInternal, "%s exited during recovery: %s", i.Name, i.lastMessages())
		}
		return err == nil && o.AtEnd, ctx.Err() // retry failed observations
	})
	if err != nil {
		return fmt.Errorf("recover %s before rewind: %w", i.Name, err)
	}

	clean, err := i.Stop(ctx, time.Minute)
	if err == nil && !clean {
		err = model.Errorf(model.CodeUnavailable, "%s did not shut down cleanly before rewind", i.Name)
	}
	return err
}

// ensureTimelineCheckpoint checkpoints an instance that stopped between its promotion and its first
// checkpoint. Before PostgreSQL 16, pg_rewind would see the old timeline and do nothing. Single-user mode
// keeps clients out.
func (i *Instance) ensureTimelineCheckpoint(ctx context.Context) error {
	data, err := i.ControlData(ctx)
	if err != nil || data.MinRecovery.Timeline <= data.Timeline {
		return err
	}
	if err := remove(i.Files(), i.file(standbySignal)); err != nil {
		return err
	}
	return i.runSingleUser(ctx, i.PGData(), "")
}

// connectionErrorPattern matches pg_rewind failures caused by the connection rather than the data.
var connectionErrorPattern = regexp.MustCompile(
	`connection to server|could not connect|server closed the connection|terminating connection|` +
		`could not (send|receive) data|SSL SYSCALL error|SSL connection has been closed`)

func (i *Instance) rewindError(err error) error {
	var failed *toolError
	if !errors.As(err, &failed) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if connectionErrorPattern.MatchString(failed.output) {
		return model.Errorf(model.CodeUnavailable, "%s cannot connect to its rewind source: %s", i.Name, failed.output)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || !exit.Exited() { // killed or not started
		return err
	}
	return fmt.Errorf("%w: %w", ErrReinitRequired, err)
}

// finishRewind restores the files that pg_rewind replaced or deleted (fact P7) and marks the rewind complete.
func (i *Instance) finishRewind(ctx context.Context, f config.Files) error {
	if err := i.writeMarker(i.PGData()); err != nil {
		return err
	}
	if _, err := i.write(i.file(standbySignal), nil); err != nil {
		return err
	}

	if _, err := i.stripAuto(); err != nil {
		return err
	}
	for name, text := range map[string]string{confName: f.Conf, hbaName: f.HBA, identName: f.Ident} {
		if _, err := i.write(i.file(name), []byte(text)); err != nil {
			return err
		}
	}

	if err := userfs.Own.Rename(i.rewindingFile(), i.rewoundFile()); err != nil {
		return err
	}
	if err := userfs.Own.SyncDirs(i.Dir()); err != nil {
		return err
	}
	return errors.Join(remove(userfs.Own, i.jobFile()), ctx.Err())
}
