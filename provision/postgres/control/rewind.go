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

// rewinding is the file that says that a rewind was begun and not completed.
func (i *Instance) rewinding() string { return filepath.Join(i.Dir(), "rewinding") }

// rewound is the file that says that a rewind was completed: whoever asked for it may have been killed
// before it noted that, and a second one would find neither a server that was shut down in order nor one
// that can recover without the source.
func (i *Instance) rewound() string { return filepath.Join(i.Dir(), "rewound") }

// ForgetRewound makes the next Rewind a new one; without it, it is the same as the last.
func (i *Instance) ForgetRewound() error { return remove(i.rewound()) }

// Rewind makes the stopped instance a standby on the source's history and puts marker, standby.signal
// and the files in place; then it can be started. A server that was not shut down in order is started
// for its recovery first. CodeUnavailable when the source cannot be asked, or has no checkpoint on its
// timeline yet: try again. With ErrCopyNeeded it never will be possible. Nothing when it was done and not
// forgotten since. begins is called when all is ready, before data changes; its error ends the rewind.
func (i *Instance) Rewind(ctx context.Context, source config.Upstream, f config.Files, begins func() error) error {
	if _, _, _, running := i.Processes.Find(i.PGData()); running {
		return model.Errorf(model.CodeConflict, "%s runs", i.Name).WithHint("stop it first")
	}
	if exists(i.rewinding()) {
		return fmt.Errorf("%w: an earlier rewind of %s was interrupted", ErrCopyNeeded, i.Name)
	}
	if ok, err := i.Exists(""); err != nil || !ok {
		return errors.Join(err, i.absent(ok))
	}
	if exists(i.rewound()) {
		return nil
	}
	source.Name, source.Bulk = "pgctl-rewind", true
	if err := i.settled(ctx, source); err != nil {
		return err
	}
	if err := i.recover(ctx); err != nil {
		return err
	}
	if err := i.conclude(ctx); err != nil {
		return err
	}
	args := []string{
		"-D", i.PGData(), "--source-server=" + config.Conninfo(source), "--no-ensure-shutdown",
	}
	if err := i.rehearse(ctx, args); err != nil {
		if gone := i.settled(ctx, source); gone != nil { // it ended meanwhile, and nothing was changed
			return gone
		}
		return i.rewindError(err)
	}
	if err := begins(); err != nil {
		return err
	}
	if _, err := i.write(i.rewinding(), []byte(source.Host)); err != nil {
		return err
	}
	if _, err := i.tool(ctx, i.PGData(), nil, "pg_rewind", args...); err != nil {
		return fmt.Errorf("%w: %w", ErrCopyNeeded, err)
	}
	if missing := i.lacksLog(); missing != "" {
		return fmt.Errorf("%w: to be consistent %s needs %s, which its source has let go of", ErrCopyNeeded, i.Name, missing)
	}
	return i.restore(ctx, f)
}

// lacksLog is the first segment of WAL that a rewound server needs and does not have, or "". pg_rewind removes what the source
// does not have, and a recovery begins where the last common checkpoint did, which may be long before its record.
func (i *Instance) lacksLog() string {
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
	if begin == 0 || w.measure() != nil {
		return ""
	}
	for at := begin - begin%w.size; at <= checkpoint; at += w.size {
		name := w.nameOf(at)
		if found, err := filepath.Glob(filepath.Join(w.dir, "????????"+name)); err == nil && len(found) == 0 {
			return name
		}
	}
	return ""
}

// rehearse finds out whether a rewind is possible, without changing anything. When pg_rewind knows what it would copy it is
// ended: it would go on and fetch all of that, the source's whole log with it, to throw it away.
func (i *Instance) rehearse(ctx context.Context, args []string) error {
	enough, cancel := context.WithCancel(ctx)
	defer cancel()
	known := &awaited{text: []byte("need to copy"), then: cancel}
	_, err := i.tool(enough, i.PGData(), known, "pg_rewind", append(args, "--dry-run", "--progress")...)
	if known.seen {
		return ctx.Err()
	}
	if err == nil { // it goes by what was replayed, and this server has received what the source does not have
		err = fmt.Errorf("%w: pg_rewind finds nothing to do, although the histories differ", ErrCopyNeeded)
	}
	return err
}

// awaited is an io.Writer that calls then as soon as a text was written to it.
type awaited struct {
	text []byte
	then func()
	last []byte // what the text may have begun with
	seen bool
}

func (a *awaited) Write(p []byte) (int, error) {
	a.last = append(a.last, p...)
	if !a.seen && bytes.Contains(a.last, a.text) {
		a.seen = true
		a.then()
	}
	a.last = append(a.last[:0], a.last[max(0, len(a.last)-len(a.text)):]...)
	return len(p), nil
}

// settled makes sure that the source is a primary whose last checkpoint shows its own timeline:
// pg_rewind reads the timeline from there.
func (i *Instance) settled(ctx context.Context, source config.Upstream) error {
	ctx, cancel := context.WithTimeout(ctx, 5*patience)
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

// recover lets a server that was not shut down in order read its WAL to the end, following nobody.
func (i *Instance) recover(ctx context.Context) error {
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
		if waited += poll; o.State == Starting && startup.Starved(i, waited) > 0 {
			return true, nil
		}
		if o.State == Down {
			return false, model.Errorf(model.CodeInternal, "%s ended during its recovery: %s", i.Name, i.lastWords())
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

// conclude gives a server that was promoted and ended before its first checkpoint that checkpoint: before version 16
// pg_rewind goes by the timeline which the last one shows, and would find nothing to do. Nobody can connect meanwhile.
func (i *Instance) conclude(ctx context.Context) error {
	data, err := i.ControlData(ctx)
	if err != nil || data.MinRecovery.Timeline <= data.Timeline {
		return err
	}
	if err := remove(i.file(standbySignal)); err != nil {
		return err
	}
	_, err = i.tool(ctx, i.PGData(), nil, "postgres", "--single", "-D", i.PGData(), "template1")
	return err
}

// unreachable is what pg_rewind says when the source, not the data, is in the way.
var unreachable = regexp.MustCompile(`connection to server|could not connect|server closed the connection|terminating connection`)

func (i *Instance) rewindError(err error) error {
	var failed *toolError
	if !errors.As(err, &failed) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if unreachable.MatchString(failed.output) {
		return model.Errorf(model.CodeUnavailable, "%s cannot reach its source: %s", i.Name, failed.output)
	}
	return fmt.Errorf("%w: %w", ErrCopyNeeded, err)
}

// restore makes a rewound directory ours again: it has the source's files.
func (i *Instance) restore(ctx context.Context, f config.Files) error {
	if err := i.mark(i.PGData()); err != nil {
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
	if err := os.Rename(i.rewinding(), i.rewound()); err != nil {
		return err
	}
	return errors.Join(durable.SyncDirs(i.Dir()), ctx.Err())
}
