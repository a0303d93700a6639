package archive

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// laneRetry is the pause of a destination that has failed or has nothing to do, while the other is busy.
	laneRetry = time.Second
	// catchUpTime is how long one destination may go on after the other has failed, before PostgreSQL tries both again.
	catchUpTime = 10 * time.Second
)

// A PushFunc archives the WAL file at path within a limited time. It may archive later files too, and returns their
// names.
type PushFunc func(ctx context.Context, path string) (others []string, err error)

// PushBoth is the archive_command for two destinations. It succeeds once both have the file at path. While one is slow,
// hangs or fails, the other goes on with the files that wait behind it.
func PushBoth(ctx context.Context, path string, repository, command PushFunc) error {
	dir, name := filepath.Split(path)
	removeStaleReceipts(dir)
	ours := &lane{to: ToRepository, push: repository, dir: dir, requested: name}
	theirs := &lane{to: ToCommand, push: command, dir: dir, requested: name}

	oursTried := make(chan struct{})
	theirsEnded := make(chan struct{})
	go func() {
		defer close(theirsEnded)
		theirs.step(ctx)
		theirs.keepUp(ctx, oursTried)
		if !ours.hasRequested() {
			theirs.catchUp(ctx)
		}
	}()

	ours.step(ctx)
	close(oursTried)
	ours.keepUp(ctx, theirsEnded)
	if !theirs.hasRequested() {
		ours.catchUp(ctx)
	}

	if ours.hasRequested() && theirs.hasRequested() {
		return nil
	}
	return errors.Join(ours.err, theirs.err, errors.New(name+" is not in both archives yet"))
}

// A lane archives the waiting files to one destination.
type lane struct {
	to        Destination
	push      PushFunc
	dir       string // pg_wal
	requested string // the file that PostgreSQL has asked for, and will mark as done itself

	advanced bool  // the last step has archived a file
	err      error // of the last step
}

func (l *lane) hasRequested() bool { return l.to.has(userfs.Own, l.dir, l.requested) }

// next returns the file to archive, in PostgreSQL's order, or "".
func (l *lane) next() (string, error) {
	if !l.hasRequested() {
		return l.requested, nil
	}

	statuses, err := userfs.Own.ReadDir(filepath.Join(l.dir, "archive_status"))
	names := l.to.pending(statuses)
	if at := slices.IndexFunc(names, isHistory); at >= 0 {
		return names[at], nil
	}
	for _, name := range names {
		if userfs.Own.Exists(filepath.Join(l.dir, name)) { // a crash can leave a status without its file
			return name, nil
		}
	}
	return "", err
}

func isHistory(name string) bool { return wal.ParseName(name).Kind == wal.History }

// step archives the next file, if there is one.
func (l *lane) step(ctx context.Context) {
	l.advanced = false
	name, err := l.next()
	l.err = errors.Join(err, ctx.Err())
	if l.err != nil || name == "" {
		return
	}

	others, err := l.push(ctx, filepath.Join(l.dir, name))
	if err != nil {
		l.err = err
		return
	}

	for _, name := range append(others, name) {
		l.err = errors.Join(l.err, l.to.record(userfs.Own, l.dir, name))
		if name != l.requested {
			_ = markDoneIfBothHave(userfs.Own, l.dir, name) // or PostgreSQL asks for it
		}
	}
	l.advanced = l.err == nil
}

// keepUp takes steps until done is closed.
func (l *lane) keepUp(ctx context.Context, done <-chan struct{}) {
	for {
		pause := laneRetry
		if l.advanced {
			pause = time.Millisecond
		}

		select {
		case <-done:
			return
		case <-time.After(pause):
			l.step(ctx)
		}
	}
}

// catchUp takes steps while they advance, for at most catchUpTime.
func (l *lane) catchUp(ctx context.Context) {
	period, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()

	for l.advanced && period.Err() == nil {
		l.step(ctx) // one that has begun may finish
	}
}
