package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// maxBackupsTried limits the backups of a repository that one run of a restore finds bad. The next run knows of them.
const maxBackupsTried = 3

// newFinding returns the finding that b is bad. file is empty if the fault is in the restored data.
func newFinding(b repository.Record, file, reason string) model.BackupFinding {
	reason = cmp.Or(untrusted.Line(redact.Text(reason)), "it cannot be restored") // without one, it would count as proven
	return model.BackupFinding{Backup: b.ID, File: file, Verdict: b.NextVerdict(fmt.Sprintf("%.250s", reason))}
}

// badBackups are the backups that a job has found bad, in that order.
type badBackups []model.BackupFinding

// result returns the findings that a job reports if it ends with failure, which may be nil.
func (all badBackups) result(failure error) model.RestoreFindings {
	files := repository.DamagedFiles(failure)
	for _, f := range all {
		if failure != nil && f.File != "" && !slices.Contains(files, f.File) {
			files = append(files, f.File)
		}
	}
	return model.RestoreFindings{BadBackups: all, DamagedFiles: files}.Bounded()
}

// describe names each backup with its fault.
func (all badBackups) describe() string {
	var texts []string
	for _, f := range all {
		texts = append(texts, "backup "+f.Backup+" was found bad: "+f.Reason)
	}
	return strings.Join(texts, "; ")
}

// explain names the backups in the message of failure, which usually has the fault of the last. It returns nil for nil.
func (all badBackups) explain(failure error) error {
	if failure == nil {
		return nil
	}
	for _, f := range all {
		failure = fmt.Errorf("%w; backup %s was found bad", failure, f.Backup)
	}
	return failure
}

// wrongDataError is the failure of a check of restored data.
type wrongDataError struct{ error }

func (e wrongDataError) Unwrap() error { return e.error }

// damagedBackup returns the error for a backup whose files are as they were stored, but hold wrong data.
func damagedBackup(id, damage string) error {
	err := model.Errorf(model.CodeRefused, "backup %s is damaged: %s", id, damage)
	return wrongDataError{err.WithReasons(model.ErrDamaged)}
}

var (
	// wrongDataPattern matches the messages with which PostgreSQL refuses the data that it was given.
	wrongDataPattern = regexp.MustCompile(`invalid page in block|WAL contains references to invalid pages|` +
		`could not open file "(base|global)/[^"]*": No such file|could not read blocks? [^:]*: read only|` +
		`"base/\d+" is not a valid data directory`)
	// hostFaultPattern matches the messages that show a fault of the host, which can make any check fail.
	hostFaultPattern = regexp.MustCompile(`(?i)no space left|quota exceeded|input/output error|out of (shared )?memory|` +
		`cannot allocate memory|too many open files|permission denied|read-only file system|could not (access file|load ` +
		`library)|shared_preload_libraries|could not create locale|canceling statement|terminating connection|` +
		`server closed the connection|signal: `)
)

// showsWrongData reports whether a check has failed or PostgreSQL has refused the data, with no sign of a fault of the
// host. The log of PostgreSQL and the output of its tools tell that only in their text, which failure quotes.
func showsWrongData(failure error) bool {
	text := failure.Error()
	_, failedCheck := errors.AsType[wrongDataError](failure)
	return (failedCheck || wrongDataPattern.MatchString(text)) && !hostFaultPattern.MatchString(text)
}

// blame returns the finding if an attempt has failed because of the backup that it had chosen. In doubt, it has not.
func (j *restorer) blame(ctx context.Context, a *attempt, failure error) (model.BackupFinding, bool) {
	b := a.chooser.chosen
	if failure == nil || b.ID == "" || ctx.Err() != nil || a.recovered {
		return model.BackupFinding{}, false
	}

	lost, lacksBlocks := errors.AsType[repository.LostBlocksError](failure)
	damage, isDamaged := errors.AsType[archive.DamageError](failure)
	_, failedCheck := errors.AsType[wrongDataError](failure)
	switch {
	case lacksBlocks:
		return newFinding(b, lost.Pack, lost.Reason), true
	case isDamaged && b.Needs(damage.File):
		return newFinding(b, damage.File, damage.Error()), true
	case errors.Is(failure, fs.ErrNotExist) && !failedCheck:
		file := a.chooser.from.Repository.MissingFile(b)
		return newFinding(b, file, file+" is missing"), file != ""
	case j.partial || !showsWrongData(failure):
		return model.BackupFinding{}, false
	}

	// No damaged file shows this fault, so the verdict is stored. A copy may not write to its source's directory; the
	// verdict then gets there by way of the Raft store.
	f := newFinding(b, "", failure.Error())
	_ = a.chooser.from.Repository.StoreVerdicts(map[string]model.Verdict{b.ID: f.Verdict})
	return f, true
}
