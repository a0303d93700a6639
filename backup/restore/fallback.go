package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
)

// jointArchive is the WAL that either of two repositories has.
type jointArchive struct {
	archive.Store
	accessFile string // of the first
}

// archive returns the store from which WAL is restored.
func (j *restorer) archive() archive.Store {
	if j.both != nil {
		return j.both
	}
	return j.Repository
}

// consultOther makes the restore read the WAL of both repositories, since either may have got some after the store
// last heard of them. If the other cannot be read, it returns a note that says so.
func (j *restorer) consultOther() (note string) {
	both, err := j.JointArchive()
	switch {
	case err == nil:
		j.both = &jointArchive{both, j.AccessFile}
	case model.CodeOf(err) != model.CodeNotFound && !errors.Is(err, fs.ErrNotExist): // which means that it has no WAL
		return fmt.Sprintf(" (the other repository may have later commits, but cannot be read: %.300s)", model.Message(err))
	}
	return ""
}

// fromEither calls restore for the repository of a goal and, if that fails, for the other one. Both are held to the
// same Goal.Archived, so the result is the same. note explains what was passed over.
func (j *restorer) fromEither(ctx context.Context, goal Goal, restore func() error) (note string, err error) {
	j.Goal = goal
	j.Pair, err = j.Open()
	if err != nil {
		return "", err
	}

	if j.Other != nil {
		err = j.Repository.CheckResponsive()
		if err == nil && !j.Settled {
			note = j.consultOther()
		}
	}
	if err == nil {
		err = j.withFallback(ctx, restore)
	}
	if err != nil && ctx.Err() == nil && !j.recovered && !disk.IsShortage(err) && j.Other != nil && !j.OtherForWAL {
		note, err = j.fromOther(ctx, err, restore)
	}

	err = j.lastResort(ctx, err, restore)
	if err != nil {
		return "", j.withFindings(err)
	}
	if len(j.findings) > 0 {
		note = " (" + j.describeFindings() + ")" + note
	}
	return note, nil
}

// fromOther calls restore for the other repository, after a failure with the first.
func (j *restorer) fromOther(ctx context.Context, failure error, restore func() error) (note string, err error) {
	j.report(datacopy.Progress{Step: "turning to the other repository"})
	j.Repository, j.Other = j.Other, j.Repository
	j.AccessFile = control.OtherAccessFile(j.AccessFile)
	j.gaps = nil
	if err := os.RemoveAll(filepath.Join(j.dir, SpoolDir)); err != nil {
		return "", err
	}

	err = j.Repository.CheckResponsive()
	if err == nil {
		err = j.withFallback(ctx, restore)
	}

	final := func(err error) bool { return strings.Contains(err.Error(), model.RestoreImpossible) }
	switch {
	case err == nil:
		return fmt.Sprintf(" (from the other repository, because: %.300s)", model.Message(failure)), nil
	case j.recovered: // it has nothing to do with a repository
		return "", err
	case final(err): // a retry can succeed unless both are
		return "", failure
	case final(failure):
		return "", err
	}
	return "", fmt.Errorf("%w; from the other repository: %w", failure, err)
}
