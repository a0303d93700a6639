package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// ErrCopyNeeded is in the chain of Rewind's error when only a fresh copy helps.
var ErrCopyNeeded = errors.New("a fresh copy is needed")

// rewindingFile is the file that says that a rewind was begun and not completed.
func (i *Instance) rewindingFile() string { return filepath.Join(i.Dir(), "rewinding") }

// rewoundFile is the file that says that a rewind was completed: whoever asked for it may have been killed
// before it noted that, and a second one would find neither a server that was shut down in order nor one
// that can recover without the source.
func (i *Instance) rewoundFile() string { return filepath.Join(i.Dir(), "rewound") }

// ForgetRewound makes the next Rewind a new one; without it, it is the same as the last.
func (i *Instance) ForgetRewound() error { return remove(i.rewoundFile()) }

// Rewind makes the stopped instance a standby on the source's history and puts marker, standby.signal
// and the files in place; then it can be started. A server that was not shut down in order is started
// for its recovery first. CodeUnavailable when the source cannot be asked, or has no checkpoint on its
// timeline yet: try again. With ErrCopyNeeded it never will be possible. Nothing when it was done and not
// forgotten since. begins is called when all is ready, before data changes; its error ends the rewind.
func (i *Instance) Rewind(ctx context.Context, source config.Upstream, f config.Files, onStart func() error) error {
	if _, _, _, running := i.Processes.Find(i.PGData()); running {
		return model.Errorf(model.CodeConflict, "%s runs", i.Name).WithHint("stop it first")
	}
	if exists(i.rewindingFile()) {
		return fmt.Errorf("%w: an earlier rewind of %s was interrupted", ErrCopyNeeded, i.Name)
	}
	if ok, err := i.Exists(""); err != nil || !ok {
		return errors.Join(err, i.errIfAbsent(ok))
	}
	if exists(i.rewoundFile()) {
		return nil
	}
	source.Name, source.Bulk = "pgctl-rewind", true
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
		"-D", i.PGData(), "--source-server=" + config.Conninfo(source), "--no-ensure-shutdown",
	}
	if err := i.dryRunRewind(ctx, args); err != nil {
		if sourceErr := i.checkRewindSource(ctx, source); sourceErr != nil { // it ended meanwhile, and nothing was changed
			return sourceErr
		}
		return i.rewindError(err)
	}
	if err := onStart(); err != nil {
		return err
	}
	if _, err := i.write(i.rewindingFile(), []byte(source.Host)); err != nil {
		return err
	}
	if _, err := i.runTool(ctx, i.PGData(), nil, "pg_rewind", args...); err != nil {
		return fmt.Errorf("%w: %w", ErrCopyNeeded, err)
	}
	if missing := i.missingSegment(); missing != "" {
		return fmt.Errorf("%w: to be consistent %s needs %s, which its source has let go of", ErrCopyNeeded, i.Name, missing)
	}
	return i.finishRewind(ctx, f)
}

// missingSegment is the first segment of WAL that a rewound server needs and does not have, or "". pg_rewind removes what the source
// does not have, and a recovery begins where the last common checkpoint did, which may be long before its record.
func (i *Instance) missingSegment() string {
	label, err := ReadPlain(i.file("backup_label"))
	if err != nil {
		return ""
	}
	var begin, checkpoint model.LSN
	for line := range strings.Lines(string(label)) {
		if text, found := strings.CutPrefix(line, "START WAL LOCATION: "); found {
			text, _, _ = strings.Cut(text, " ")
			begin, _ = model.ParseLSN(text)
		}
		if text, found := strings.CutPrefix(line, "CHECKPOINT LOCATION: "); found {
			checkpoint, _ = model.ParseLSN(strings.TrimSpace(text))
		}
	}
	w := &walReader{dir: filepath.Join(i.PGData(), "pg_wal")}
	if begin == 0 || w.detectSegmentSize() != nil {
		return ""
	}
	for at := begin - begin%w.size; at <= checkpoint; at += w.size {
		name := w.segmentName(at)
		if found, err := filepath.Glob(filepath.Join(w.dir, "????????"+name)); err == nil && len(found) == 0 {
			return name
		}
	}
	return ""
}

// dryRunRewind finds out whether a rewind is possible, without changing anything. When pg_rewind knows what it would copy it is
// ended: it would go on and fetch all of that, the source's whole log with it, to throw it away.
func (i *Instance) dryRunRewind(ctx context.Context, args []string) error {
	runCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	plan := &matchWriter{text: []byte("need to copy"), onMatch: cancel}
	_, err := i.runTool(runCtx, i.PGData(), plan, "pg_rewind", append(args, "--dry-run", "--progress")...)
	if plan.matched {
		return ctx.Err()
	}
	if err == nil { // it goes by what was replayed, and this server has received what the source does not have
		err = fmt.Errorf("%w: pg_rewind finds nothing to do, although the histories differ", ErrCopyNeeded)
	}
	return err
}

// matchWriter is an io.Writer that calls then as soon as a text was written to it.
type matchWriter struct {
	text    []byte
	onMatch func()
	tail    []byte // what the text may have begun with
	matched bool
}

func (a *matchWriter) Write(p []byte) (int, error) {
	a.tail = append(a.tail, p...)
	if !a.matched && bytes.Contains(a.tail, a.text) {
		a.matched = true
		a.onMatch()
	}
	a.tail = append(a.tail[:0], a.tail[max(0, len(a.tail)-len(a.text)):]...)
	return len(p), nil
}

// checkRewindSource makes sure that the source is a primary whose last checkpoint shows its own timeline:
// pg_rewind reads the timeline from there.
func (i *Instance) checkRewindSource(ctx context.Context, source config.Upstream) error {
	ctx, cancel := context.WithTimeout(ctx, 5*queryTimeout)
	defer cancel()
	conn, err := dialUpstream(ctx, source, "")
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "%s cannot reach its source: %v", i.Name, err)
	}
	var ready bool
	err = conn.QueryRow(ctx, `select case when pg_is_in_recovery() then false else
		lpad(upper(to_hex(timeline_id)), 8, '0') = substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) end
		from pg_control_checkpoint()`).Scan(&ready)
	if err := errors.Join(err, closeConn(conn)); err != nil {
		return model.Errorf(model.CodeUnavailable, "%s cannot ask its source: %v", i.Name, err)
	}
	if !ready {
		return model.Errorf(model.CodeUnavailable, "the source of %s has no checkpoint on its timeline yet", i.Name)
	}
	return nil
}

// runCrashRecovery lets a server that was not shut down in order read its WAL to the end, following nobody.
func (i *Instance) runCrashRecovery(ctx context.Context) error {
	control, err := i.ControlData(ctx)
	if err != nil || control.Clean() {
		return err
	}
	if err := i.StartRecruit(ctx); err != nil {
		return err
	}
	waited, startup := time.Duration(0), Startup{}
	err = i.wait(ctx, func() (bool, error) {
		o, err := i.Observe(ctx)
		if waited += pollInterval; o.State == Starting && startup.Starved(i, waited) > 0 {
			return true, nil
		}
		if o.State == Down {
			return false, model.Errorf(model.CodeInternal, "%s ended during its recovery: %s", i.Name, i.lastMessages())
		}
		return err == nil && o.AtEnd, ctx.Err() // what cannot be observed yet is asked again
	})
	if err != nil {
		return fmt.Errorf("recovery of %s before its rewind: %w", i.Name, err)
	}
	clean, err := i.Stop(ctx, time.Minute)
	if err == nil && !clean {
		err = model.Errorf(model.CodeUnavailable, "%s could not be shut down in order for its rewind", i.Name)
	}
	return err
}

// ensureTimelineCheckpoint gives a server that was promoted and ended before its first checkpoint that checkpoint: before version 16
// pg_rewind goes by the timeline which the last one shows, and would find nothing to do. Nobody can connect meanwhile.
func (i *Instance) ensureTimelineCheckpoint(ctx context.Context) error {
	data, err := i.ControlData(ctx)
	if err != nil || data.MinRecovery.Timeline <= data.Timeline {
		return err
	}
	if err := remove(i.file(standbySignal)); err != nil {
		return err
	}
	_, err = i.runTool(ctx, i.PGData(), nil, "postgres", "--single", "-D", i.PGData(), "template1")
	return err
}

// connectionErrorPattern is what pg_rewind says when the source, not the data, is in the way.
var connectionErrorPattern = regexp.MustCompile(`connection to server|could not connect|server closed the connection|terminating connection`)

func (i *Instance) rewindError(err error) error {
	var failed *toolError
	if !errors.As(err, &failed) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if connectionErrorPattern.MatchString(failed.output) {
		return model.Errorf(model.CodeUnavailable, "%s cannot reach its source: %s", i.Name, failed.output)
	}
	return fmt.Errorf("%w: %w", ErrCopyNeeded, err)
}

// finishRewind makes a rewound directory ours again: it has the source's files.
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
	if err := os.Rename(i.rewindingFile(), i.rewoundFile()); err != nil {
		return err
	}
	return errors.Join(durable.SyncDirs(i.Dir()), ctx.Err())
}
