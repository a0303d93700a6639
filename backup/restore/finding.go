package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
)

// maxBackupsTried limits the backups of a repository that one run of a restore finds bad. The next run knows of them.
const maxBackupsTried = 3

// Finding is what a drill or restore has found out about a backup. Only text gets from a restore into its operation, so
// errors and results carry the bad ones in the form of String.
type Finding struct {
	Backup string // ID
	File   string // that is missing or damaged; empty if the verdict is on the restored data
	model.Verdict
}

// foundBad is part of the text of every Finding.
const foundBad = " was found bad at "

var findingPattern = regexp.MustCompile(`backup (\w+)` + foundBad + `(\S+)(?: in ([\w-]+/[\w.]+))? \[([^\]]+)\]`)

// String describes a bad backup in a way that Findings can read.
func (f Finding) String() string {
	text := "backup " + f.Backup + foundBad + f.At.Format(time.RFC3339Nano)
	if f.File != "" {
		text += " in " + f.File
	}
	return text + " [" + f.Reason + "]"
}

// Findings returns the bad backups that the error or result of a restore or drill names.
func Findings(text string) (all []Finding) {
	if !strings.Contains(text, foundBad) {
		return nil
	}
	for _, m := range findingPattern.FindAllStringSubmatch(text, 2*maxBackupsTried) {
		if at, err := time.Parse(time.RFC3339Nano, m[2]); err == nil {
			all = append(all, Finding{Backup: m[1], File: m[3], Verdict: model.Verdict{At: at.UTC(), Reason: m[4]}})
		}
	}
	return all
}

// unbracket keeps a text from ending a Finding, or passing for one. Users of the database choose parts of its errors.
func unbracket(text string) string { return strings.NewReplacer("[", "(", "]", ")").Replace(text) }

// Apply returns b with the finding, or false if that is about another backup or is no news. A bad file makes the backup
// unusable until a check can read it.
func (f Finding) Apply(b model.BaseBackup) (model.BaseBackup, bool) {
	switch {
	case b.ID != f.Backup, !f.At.After(b.Checked.At), f.File != "" && !f.At.After(b.RestoreFailed):
		return b, false
	case f.File == "":
		b.Checked = f.Verdict
	default:
		b.Unusable = f.Reason
		b.BadFile = f.File
		b.RestoreFailed = f.At
	}
	return b, true
}

// wrongDataError is the failure of a check of restored data.
type wrongDataError struct{ error }

func (e wrongDataError) Unwrap() error { return e.error }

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

// blame returns the finding if an attempt has failed because of the backup that it had chosen. In doubt, it has
// not.
func (j *restorer) blame(ctx context.Context, a *attempt, failure error) (Finding, bool) {
	b := a.chooser.chosen
	if failure == nil || b.ID == "" || ctx.Err() != nil || a.recovered {
		return Finding{}, false
	}

	f := Finding{Backup: b.ID}
	text := failure.Error()
	_, isWrong := errors.AsType[wrongDataError](failure)
	isWrong = isWrong || strings.Contains(text, "backup "+b.ID+repository.Damaged)
	lost, lacksBlocks := errors.AsType[repository.LostBlocksError](failure)
	switch damaged := repository.DamagedFiles(text); {
	case lacksBlocks:
		f.File = lost.Pack
		text = lost.Reason
	case len(damaged) > 0 && b.Needs(damaged[0]):
		f.File = damaged[0]
		text = text[strings.Index(text, f.File+repository.Damaged):]
	case errors.Is(failure, fs.ErrNotExist) && !isWrong:
		f.File = a.chooser.from.Repository.MissingFile(b)
		if f.File == "" {
			return Finding{}, false
		}
		text = f.File + " is missing"
	case j.partial, hostFaultPattern.MatchString(text), !isWrong && !wrongDataPattern.MatchString(text):
		return Finding{}, false
	}

	f.Verdict = b.NextVerdict(fmt.Sprintf("%.250s", unbracket(strings.Join(strings.Fields(text), " "))))
	if f.File == "" { // a damaged file speaks for itself
		// A copy may not write to its source's directory. The verdict then gets there by way of the store.
		_ = a.chooser.from.Repository.StoreVerdicts(map[string]model.Verdict{b.ID: f.Verdict})
	}
	return f, true
}

// describeFindings returns the findings of the job as one text.
func (j *restorer) describeFindings() string {
	var texts []string
	for _, f := range j.findings {
		texts = append(texts, f.String())
	}
	return strings.Join(texts, "; ")
}

// withFindings adds the findings of the job to its failure. Long errors are cut on their way, so what decides anything
// comes first.
func (j *restorer) withFindings(failure error) error {
	if failure == nil || len(j.findings) == 0 && !strings.Contains(failure.Error(), foundBad) {
		return failure
	}

	e := *model.AsError(failure)
	e.Message = unbracket(e.Message)
	switch n := len(j.findings); {
	case n == 0:
	case strings.Contains(e.Message, model.RestoreImpossible):
		e.Message += "; " + j.describeFindings()
	case strings.HasSuffix(e.Message, repository.SalvageAdvice):
		e.Message = "blocks are lost; " + repository.SalvageAdvice + ": " + j.describeFindings()
	case strings.HasSuffix(j.findings[n-1].Reason, e.Message):
		e.Message = j.describeFindings()
	default:
		e.Message = j.describeFindings() + "; " + e.Message
	}
	return &e
}
