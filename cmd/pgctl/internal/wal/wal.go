// Package wal implements the archive_command and restore_command of pgctl wal on top of postgres/archive. It is
// meant for a short-lived process: an operation that times out is abandoned, not stopped.
package wal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/backup/s3"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/process"
)

const (
	fileTimeout        = 2 * time.Minute // per file; a segment is at most 1 GB
	permitPollInterval = 20 * time.Millisecond

	successorInterval = 30 * time.Second // between two searches for a later series
	successorTimeout  = 10 * time.Second // of one, during which no WAL is fetched
)

// ErrEndOfWAL means that the requested file is not available and that PostgreSQL may treat this as the end of the
// archived WAL.
var ErrEndOfWAL = errors.New("end of archived WAL")

// Push archives the WAL file at path. If errorFile is set, Push writes a failure there for the daemon to
// report, and removes the file on success.
func Push(ctx context.Context, store archive.Store, path, errorFile string) error {
	err := withTimeout(ctx, func() error { return archive.PushBacklog(store, path) })
	return report(ctx, errorFile, err)
}

// PushWithCommand is like Push, but the file must also reach the team's archive command, whose failures go to
// archive.CommandErrorFile. store is nil for a cluster without a repository.
func PushWithCommand(ctx context.Context, store archive.Store, command, path, errorFile string) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGQUIT) // an immediate shutdown must end the command too
	defer stop()

	toCommand := func(ctx context.Context, path string) ([]string, error) {
		limited, cancel := context.WithTimeout(ctx, fileTimeout)
		defer cancel()
		return nil, report(ctx, archive.CommandErrorFile(errorFile), archive.RunCommand(limited, command, path, os.Stderr))
	}
	if store == nil {
		_, err := toCommand(ctx, path)
		return err
	}

	toRepository := func(ctx context.Context, path string) ([]string, error) {
		var others []string
		err := withTimeout(ctx, func() (err error) {
			others, err = archive.PushBatch(store, path)
			return err
		})
		if report(ctx, errorFile, err) != nil {
			return nil, err
		}
		return others, nil
	}
	return archive.PushBoth(ctx, path, toRepository, toCommand)
}

// report leaves err in errorFile, and returns it.
func report(ctx context.Context, errorFile string, err error) error {
	switch {
	case errorFile == "" || ctx.Err() != nil: // cancellation means that PostgreSQL is shutting down
	case err == nil:
		_ = os.Remove(errorFile) // usually does not exist
	default:
		_ = os.WriteFile(errorFile, process.FormatFailure(err), 0o600) // also appears in PostgreSQL's log
	}
	return err
}

// Get restores the named file to path, following the archive's newest timeline history. It returns ErrEndOfWAL past
// the end of the archive, and at a gap if allowGap is set. Any other error must abort recovery.
func Get(ctx context.Context, store archive.Store, name, path string, allowGap bool) error {
	err := withTimeout(ctx, func() error {
		history, err := archive.LatestHistory(store)
		if err != nil {
			return fmt.Errorf("cannot read the archive: %v", err) // not %w: a missing archive is not the end of WAL
		}
		return restoreFile(store, history, name, path)
	})

	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist), allowGap && model.CodeOf(err) == model.CodeNotFound:
		return ErrEndOfWAL
	}
	return model.Errorf(model.CodeUnavailable, "%w", err)
}

// GetForRestore is like Get for a restore job, which follows the given timeline and runs in its data directory. It
// serves what the job's spool lacks. The WAL ends with the segment named last, so the absence of an earlier one aborts
// recovery. That, like any failure other than ErrEndOfWAL, is a CodeUnavailable error.
func GetForRestore(ctx context.Context, store archive.Store, timeline model.Timeline, last, name, path string) error {
	wanted := wal.ParseName(name)
	final := wal.ParseName(last)
	isSegment := wanted.Kind == wal.Segment && final.Kind == wal.Segment
	if isSegment && wanted.After(final) {
		return ErrEndOfWAL
	}

	timeout := fileTimeout
	if repository.IsPatient(store) {
		timeout += s3.OutageLimit
	}
	err := within(ctx, timeout, func() error {
		history, err := archive.HistoryOf(store, timeline)
		if err != nil {
			return fmt.Errorf("cannot read the archive: %v", err) // not %w: a missing archive is not the end of WAL
		}

		err = restoreFile(store, history, name, path)
		if err != nil || !isSegment {
			return err
		}
		return restore.ApplyPatches(name, path)
	})

	switch {
	case err == nil:
		return nil
	case !isSegment && errors.Is(err, fs.ErrNotExist):
		return ErrEndOfWAL
	}
	// Not %w: a missing segment is not the end of WAL here.
	return model.Errorf(model.CodeUnavailable, "recovery needs %s: %v", name, err)
}

// OpenRepository is like repository.OpenFile or, with both set, repository.OpenArchive. It leaves a failure to the
// first use of the store. Push can then report it to the daemon, and GetForStandby can ignore it.
func OpenRepository(file, path string, both bool) (store archive.Store) {
	repository.LimitMemory()

	var err error
	if both {
		store, err = repository.OpenArchive(file, path)
	} else {
		store, err = repository.OpenFile(file, path)
	}
	if err != nil {
		return unavailable{err}
	}
	return store
}

// OpenForRestore is like OpenRepository for GetForRestore. The store waits out an outage, and tells the job why in log.
// See repository.Location.OpenForRecovery.
func OpenForRestore(ctx context.Context, at repository.Location, both, mayTurn bool, log io.Writer) archive.Store {
	repository.LimitMemory()

	waiter := repository.NewCommandWaiter(ctx, func(cause string) { fmt.Fprintln(log, restore.WaitingPrefix+cause) })
	store, err := at.OpenForRecovery(waiter, both, mayTurn)
	if err != nil {
		return unavailable{err}
	}
	return store
}

// unavailable is a store whose operations all fail.
type unavailable struct{ err error }

func (u unavailable) Put(string, io.Reader) error       { return u.err }
func (u unavailable) Replace(string, io.Reader) error   { return u.err }
func (u unavailable) Get(string) (io.ReadCloser, error) { return nil, u.err }
func (u unavailable) List(string) ([]string, error)     { return nil, u.err }

// GetForStandby restores a segment for a managed standby. The permit file holds the timeline history to follow, as
// JSON, and must exist for the whole transfer. History files are refused, because standbys get them by streaming.
// Every failure is reported as ErrEndOfWAL so that the archive can never stop a standby.
func GetForStandby(ctx context.Context, store archive.Store, permit, name, path string) error {
	var history model.TimelineHistory
	text, err := os.ReadFile(permit)
	if err != nil || json.Unmarshal(text, &history) != nil || wal.ParseName(name).Kind == wal.History {
		return ErrEndOfWAL
	}

	permitted := func() bool {
		_, err := os.Stat(permit)
		return err == nil
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for permitted() {
			time.Sleep(permitPollInterval)
		}
		cancel()
	}()

	err = withTimeout(ctx, func() error { return restoreFile(store, history, name, path) })
	if err != nil || !permitted() {
		return ErrEndOfWAL
	}
	return nil
}

// GetForStandbyCluster restores a file for an instance that follows the cluster in dir of a repository, and runs in its
// data directory. Every failure is reported as ErrEndOfWAL, so that PostgreSQL keeps serving reads and tries again.
// The reason is left in errorFile for the daemon to report. At the end of the WAL, it also looks for a later series.
func GetForStandbyCluster(ctx context.Context, accessFile, dir, name, path, errorFile string) error {
	err := withTimeout(ctx, func() error {
		store, err := repository.OpenFollowed(accessFile, dir)
		var history model.TimelineHistory
		if err == nil {
			history, err = archive.LatestHistory(store)
		}
		if err := errors.Join(err, os.MkdirAll(restore.NotesDir, 0o700)); err != nil {
			return fmt.Errorf("cannot read the archive: %v", err) // not %w: a missing archive is not the end of WAL
		}

		if err := restoreFile(store, history, name, path); err != nil {
			return err
		}
		return restore.CheckTablespaces(".", path)
	})

	if err == nil || errors.Is(err, fs.ErrNotExist) {
		_ = os.Remove(errorFile) // usually does not exist
	} else {
		_ = os.WriteFile(errorFile, []byte(model.Message(err)), 0o600) // the next attempt writes it again
	}

	if errors.Is(err, fs.ErrNotExist) {
		noteLaterSeries(ctx, accessFile, dir, archive.LaterSeriesFile(errorFile))
	}
	if err != nil {
		return ErrEndOfWAL
	}
	return nil
}

// noteLaterSeries leaves the result of repository.Successor in a file, unless that is recent. If the repository does
// not answer, the last result stands.
func noteLaterSeries(ctx context.Context, accessFile, dir, file string) {
	if info, err := os.Stat(file); err == nil && time.Since(info.ModTime()).Abs() < successorInterval {
		return
	}

	found := make(chan string, 1)
	err := within(ctx, successorTimeout, func() error {
		uid, err := repository.Successor(accessFile, dir)
		found <- uid
		return err
	})

	result, _ := os.ReadFile(file) // it may not exist
	if err == nil {
		result = []byte(<-found)
	}
	_ = os.WriteFile(file, result, 0o600) // the next attempt writes it again
}

func restoreFile(s archive.Store, h model.TimelineHistory, name, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("cannot write the WAL file: %v", err) // not %w: a missing directory is not the end of WAL
	}
	return errors.Join(archive.Get(s, h, name, f), f.Close())
}

// withTimeout runs do for at most fileTimeout. I/O on a hung file system cannot be interrupted, so do may keep
// running until the process exits.
func withTimeout(ctx context.Context, do func() error) error { return within(ctx, fileTimeout, do) }

func within(ctx context.Context, timeout time.Duration, do func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return model.Errorf(model.CodeUnavailable, "timed out waiting for the archive")
	}
}
